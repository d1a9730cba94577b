package single

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Inbox returns the stage that inserts the inbox row in the transaction of the message's context, and skips the
// handler if that row exists. middleware.Inbox lists its errors.
func Inbox(store inboxkey.Store, cfg inboxkey.Config) message.HandlerMiddleware {
	cfg.SetDefaults()
	i := NewInboxRows(store, cfg, HandlerSelfCommitLines)

	return func(next message.HandlerFunc) message.HandlerFunc {
		next = failure.CountAsAttempts(next)

		return func(msg *message.Message) ([]*message.Message, error) {
			return i.handle(msg, next)
		}
	}
}

// InboxRows inserts and checks the inbox rows of one stage. It implements [Inbox]. A stage that inserts the rows
// itself uses it for the metrics, and to find out whether a handler has committed.
type InboxRows struct {
	store           inboxkey.Store
	cfg             inboxkey.Config
	selfCommitLines SelfCommitLines
	Metrics         *telemetry.Inbox

	// These are zero for an application's own store.
	lockWait time.Duration        // how long to delay a nack during another delivery, including the wait for its lock
	intakes  delivery.IntakeStore // see NewWriteWatch
}

// NewInboxRows returns the rows in store. cfg must have its defaults.
func NewInboxRows(store inboxkey.Store, cfg inboxkey.Config, lines SelfCommitLines) *InboxRows {
	i := &InboxRows{store: store, cfg: cfg, selfCommitLines: lines, Metrics: telemetry.NewInbox(cfg.MeterProvider)}

	if protocol, ok := dedupapi.Find(store); ok {
		i.lockWait = protocol.LockWait()
		i.intakes = protocol.Intakes()
		WithActivity(protocol.UnitOfWork(), i.Metrics)
	}

	return i
}

// SelfCommitLines are the log lines for a handler that called Commit on the transaction, instead of
// leaving that to the middleware.
type SelfCommitLines struct {
	Succeeded logline.Info
	Failed    logline.Error
}

// HandlerSelfCommitLines are the lines for a handler of one message.
var HandlerSelfCommitLines = SelfCommitLines{Succeeded: logHandlerCommitted, Failed: logHandlerCommittedAndFailed}

// handle inserts the message's inbox row, and calls next unless that row already exists. Its frame is on the stack
// while the handler runs, so the other steps are separate methods.
func (i *InboxRows) handle(msg *message.Message, next message.HandlerFunc) (produced []*message.Message, err error) {
	run, err := i.beginRun(msg)
	if err != nil {
		return nil, err
	}
	if run == nil { // the message is a duplicate
		return nil, nil
	}
	defer run.countFailure()

	// A handler can call throttle.Intake, which stores the message for a throttled consumer. If the message dies there,
	// the library deletes this inbox row, so that the message can pass the handler again. The row must stay if that run
	// would repeat other effects, such as writes or output. effects records whether there are any.
	effects := delivery.FromContext(run.ctx).Effects()
	effects.Begin()
	effects.WatchWrites(i.NewWriteWatch(run.ctx, run.key.Consumer))
	produced, run.handlerErr = next(msg)
	effects.End(len(produced) > 0)

	if err := run.complete(msg); err != nil {
		return nil, err
	}
	return produced, nil
}

// beginRun inserts the inbox row of msg, and registers the callbacks for the end of the transaction.
// It also adds the message's tenant to the context of msg. It returns nil and no error if the message is a duplicate.
func (i *InboxRows) beginRun(msg *message.Message) (*inboxRun, error) {
	run, err := i.newRun(msg)
	if err != nil {
		return nil, err
	}

	// If the message is a duplicate, the store notes in firsts which message came first.
	outcome, firsts, err := inboxkey.TryBegin(run.ctx, i.store, &run.key)
	run.phaseStart = i.Metrics.Stage.Since(run.ctx, run.phaseStart, run.key.Consumer)
	if err != nil {
		return nil, wrapInsertError(err)
	}
	if outcome == inbox.Duplicate || outcome == inbox.InFlight {
		return nil, run.skipOrNack(msg, outcome, firsts)
	}

	msg.SetContext(inboxkey.WithTenant(run.ctx, run.key))

	// If the handler ends the transaction itself, the unit of work calls confirmSelfCommit to learn whether it has
	// committed. The error for a missing transaction is ignored, because inboxstore.Disabled needs no transaction.
	_ = uowapi.Confirm(run.ctx, run.confirmSelfCommit)

	// AfterCommit returns ErrJoined if the subscriber owns the transaction, because the library cannot observe that
	// commit.
	err = uow.AfterCommit(run.ctx, run.countCommitted)
	run.inJoinedTx = errors.Is(err, uow.ErrJoined)

	return run, nil
}

// wrapInsertError marks a failure to insert the inbox row as [inbox.ErrStore], so that it counts as no attempt.
func wrapInsertError(err error) error {
	if errors.Is(err, uow.ErrNoTransaction) {
		return err // the store works, but the middlewares are in the wrong order
	}
	return fmt.Errorf("%w: %w", inbox.ErrStore, err)
}

// newRun identifies the message, records its key in the delivery, and returns the state for one run of its handler. It
// fails if the message is spurious (see inboxkey.IsSpurious), or if the inbox cannot store its key.
func (i *InboxRows) newRun(msg *message.Message) (*inboxRun, error) {
	key, err := inboxkey.RecordFinal(msg, i.cfg)
	if err != nil {
		return nil, err
	}

	run := &inboxRun{InboxRows: i, msg: msg, ctx: msg.Context(), key: key, handlerErr: failure.ErrDidNotReturn}
	if inboxkey.IsSpurious(msg, run.key) {
		return nil, inbox.ErrPhantom
	}

	if err := run.key.Validate(); err != nil {
		return nil, failure.InvalidKey(err)
	}

	run.phaseStart = i.Metrics.Now(run.ctx)
	return run, nil
}

// skipOrNack returns the result of a delivery whose inbox row already exists, and counts it in the metrics. For a
// duplicate or a conflict, that is the result of [inboxkey.ReportDuplicate]. If another delivery is handling the message, it
// returns an [inFlightError].
func (run *inboxRun) skipOrNack(msg *message.Message, outcome inbox.Outcome, firsts *delivery.Firsts) error {
	if outcome == inbox.Duplicate {
		return inboxkey.ReportDuplicate(msg, run.Metrics, run.key, firsts, run.cfg.Logger)
	}

	run.Metrics.InFlight.Add(run.ctx, 1, run.key.Consumer)

	// The nack is normally delayed, so that the broker does not redeliver the message while the other delivery is still
	// running. An accepted message, which has a Claim, is in flight only if this process has lost its lease. Its nack
	// then causes no redelivery, and needs no delay.
	if run.key.Claim != nil {
		return inFlightError{error: inbox.ErrInFlight, nackAfter: 0}
	}
	return inFlightError{error: inbox.ErrInFlight, nackAfter: run.lockWait}
}

// inFlightError marks an [inbox.ErrInFlight] that the inbox returned for this delivery, to
// distinguish it from the same error returned by the handler.
type inFlightError struct {
	error
	nackAfter time.Duration // how long to hold the delivery in total before nacking it
}

func (e inFlightError) Unwrap() error { return e.error }

// inboxRun is one run of the handler, including the insert of its inbox row.
type inboxRun struct {
	*InboxRows
	msg        *message.Message
	ctx        context.Context
	key        inbox.Key
	phaseStart time.Time // start of the current phase, if durations are measured
	inJoinedTx bool      // the transaction belongs to the subscriber, so countCommitted is never called
	handlerErr error     // failure.ErrDidNotReturn until the handler has returned
}

// countFailure updates the metric of failed runs. It is deferred, so that it also counts a panic.
func (run *inboxRun) countFailure() {
	if run.handlerErr != nil && !failure.IsPaused(run.handlerErr) && !failure.IsIgnored(run.handlerErr) {
		run.Metrics.Failed.Add(run.ctx, 1, run.key.Consumer)
	}
}

// complete runs the steps between the handler's return and the commit.
func (run *inboxRun) complete(msg *message.Message) error {
	run.phaseStart = run.Metrics.Handler.Since(run.ctx, run.phaseStart, run.key.Consumer) // the commit phase starts here
	if run.handlerErr != nil {
		return run.handlerErr
	}
	delivery.FromContext(run.ctx).RecordReturnedNil()

	if err := WriteBeforeCommit(run.ctx); err != nil {
		return err
	}

	if err := run.store.Complete(run.ctx, run.key); err != nil {
		return fmt.Errorf("inbox: complete: %w", err)
	}

	if run.inJoinedTx {
		run.countJoined(msg)
	}

	return delivery.RehearseCommit(run.ctx, run.key)
}

// WriteBeforeCommit makes the writes that must commit together with a message's inbox row. ctx has the transaction and
// the values of the delivery's context. An intake of package throttle registers such a write, which retains its inbox
// row if the handler has had other effects.
func WriteBeforeCommit(ctx context.Context) error {
	d := delivery.FromContext(ctx)
	if d == nil {
		return nil
	}
	return d.Effects().BeforeCommit(ctx)
}

// countJoined counts a message as handled whose handler runs in the subscriber's transaction. The library cannot
// observe the commit of that transaction. The count therefore waits in AfterJoin, whose functions
// [Transactions.handleJoined] calls once the handler's savepoint has succeeded. If the delivery has no such list,
// countJoined counts the message immediately.
func (run *inboxRun) countJoined(msg *message.Message) {
	count := func() { run.Metrics.Handled.Add(run.ctx, 1, run.key.Consumer) }
	if d := delivery.OfMessage(msg); d != nil {
		if pending := d.AfterJoin.Load(); pending != nil {
			*pending = append(*pending, count)
			return
		}
	}
	count()
}

// confirmSelfCommit reports whether a handler that has ended its transaction itself has committed it. It is the run's
// [uowapi.Confirm] callback.
func (run *inboxRun) confirmSelfCommit(ctx context.Context) (bool, error) {
	handlerErr := failure.OrNack(run.msg, run.handlerErr)

	committed, err := run.RowsExist(ctx, []inbox.Key{run.key})
	if err != nil {
		return false, err
	}

	if committed {
		run.ReportSelfCommit(run.ctx, run.key, handlerErr)
	}
	return committed, nil
}

// countCommitted runs after the commit, and counts the message as handled.
func (run *inboxRun) countCommitted() {
	if run.handlerErr == nil { // otherwise the handler committed and then failed
		run.Metrics.Commit.Since(run.ctx, run.phaseStart, run.key.Consumer)
		run.Metrics.Handled.Add(run.ctx, 1, run.key.Consumer)
	}
}

// RowsExist reports whether the inbox rows of all keys are committed. Checking one row is not
// enough: after a rollback, another delivery may have processed that one message.
func (i *InboxRows) RowsExist(ctx context.Context, keys []inbox.Key) (bool, error) {
	for _, key := range keys {
		unprocessed, err := i.store.Abandon(ctx, key)
		if err != nil {
			return false, err
		}
		if unprocessed {
			return false, nil
		}
	}
	return true, nil
}

// ReportSelfCommit logs that the handler has committed the transaction of the message with key itself. If the handler has
// then failed, the message counts as processed although its work is unfinished, so ReportSelfCommit halts the delivery
// of ctx.
func (i *InboxRows) ReportSelfCommit(ctx context.Context, key inbox.Key, handlerErr error) {
	if handlerErr == nil {
		i.selfCommitLines.Succeeded.Log(i.cfg.Logger, inboxkey.LogFields(key))
		return
	}

	i.Metrics.AbandonRefused.Add(ctx, 1, key.Consumer)
	i.selfCommitLines.Failed.Log(i.cfg.Logger, handlerErr, inboxkey.LogFields(key))

	// The handler's error is only quoted, because it must not make the halt look transient.
	cause := fmt.Errorf("the handler committed its transaction and then failed: %s", failure.WithReadableText(handlerErr).Error())
	delivery.FromContext(ctx).Halt(delivery.Halt{Reason: delivery.CommittedAndFailed, Err: cause})
}

// NewWriteWatch returns the watch for a run of the consumer's handler in the transaction of ctx. It returns nil if that
// handler is not expected to call throttle.Intake; see [delivery.IntakeCallers].
func (i *InboxRows) NewWriteWatch(ctx context.Context, consumer string) *delivery.WriteWatch {
	if i.intakes == nil || !i.intakes.Callers().BeginRun(consumer) {
		return nil
	}
	return delivery.NewWriteWatch(ctx, i.intakes)
}

// WithActivity adds listeners to the counters of handled and failed messages in metrics, and returns metrics. The
// listeners pass each count to the store's activity recorder, whose figures the console shows. The store itself counts
// dead messages.
// work is the unit of work of the store, by which activity.Count finds the recorder.
func WithActivity(work *uow.UnitOfWork, metrics *telemetry.Inbox) *telemetry.Inbox {
	count := func(kind activity.Kind) telemetry.Listener {
		return func(n int64, consumer string) {
			if consumer != "" { // the activity under an empty name is that of the outbox
				activity.Count(work, consumer, kind, n)
			}
		}
	}

	metrics.Handled.Listen(count(activity.Processed))
	metrics.Failed.Listen(count(activity.Failed))
	return metrics
}
