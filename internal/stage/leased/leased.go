package leased

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/txlimit"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// In this file, a claim is the lease that an inbox subscriber has on an accepted message, which is one that the
// application has stored with Accept. key.Claim is set only for such a message. Any other message gets its own lease.

// Store is an inbox store that can lease messages. It mirrors middleware.LeaseStore.
type Store interface {
	inboxkey.Store
	storeapi.SealedInbox
}

// Collector is an outbox that buffers published messages until a transaction is available. It mirrors
// middleware.Collector.
type Collector interface {
	single.Stager
	storeapi.OutboxOwner
}

// Config mirrors middleware.LeasedConfig, which documents the fields. Lease is required.
type Config struct {
	Lease      func(*message.Message) time.Duration
	Inbox      inboxkey.Config
	UnitOfWork single.TxConfig
	Outbox     Collector
	Retry      attempts.RetryConfig
}

// maxInFlightHold limits how long a delivery waits before it is nacked, if another delivery has the lease
// on the message.
const maxInFlightHold = 5 * time.Second

// New returns the stage that runs the handler under a lease, outside any transaction. It replaces the transaction,
// inbox and outbox stages. middleware.Leased states the guarantees.
func New(work *uow.UnitOfWork, store Store, cfg Config) message.HandlerMiddleware {
	cfg.Inbox.SetDefaults()
	cfg.UnitOfWork.SetDefaults()
	cfg.UnitOfWork.Joiner = nil
	cfg.Retry.SetDefaults()

	protocol := storeapi.InboxOf(store)
	l := &stage{
		work:           work,
		tx:             single.NewBookkeeping(work, cfg.UnitOfWork),
		reporter:       txlimit.Limit{Logger: cfg.UnitOfWork.Logger},
		store:          store,
		storeIsWrapped: protocol.Unwrapped() != any(store),
		leases:         protocol,
		cfg:            cfg,
		metrics:        single.WithActivity(protocol.UnitOfWork(), telemetry.NewInbox(cfg.Inbox.MeterProvider)),
	}

	return func(next message.HandlerFunc) message.HandlerFunc {
		next = failure.CountAsAttempts(next)

		// single.ReportingResult records the result in the delivery for the outer stages.
		return single.ReportingResult(func(msg *message.Message) ([]*message.Message, error) {
			return l.handle(msg, next)
		})
	}
}

// stage is the state that the deliveries of one leased handler share.
type stage struct {
	work     *uow.UnitOfWork
	tx       *single.Transactions // runs the transactions before and after the handler
	reporter txlimit.Limit        // logs the warnings about the handler's database calls in a rehearsal
	store    Store
	leases   storeapi.Leases
	cfg      Config
	metrics  *telemetry.Inbox

	storeIsWrapped bool // the application's wrapper must see the calls of TryBegin and Complete
}

// handle takes the lease on the message, and runs the handler unless the message is a duplicate or already leased.
func (l *stage) handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	key, err := inboxkey.RecordFinal(msg, l.cfg.Inbox)
	if err != nil {
		return nil, err
	}

	// A closing AMQP channel yields empty messages that no producer has sent.
	if inboxkey.IsSpurious(msg, key) {
		return nil, inbox.ErrPhantom
	}

	if err := key.Validate(); err != nil {
		return nil, failure.InvalidKey(err)
	}

	h := &leasedRun{stage: l, key: key, leaseDuration: l.cfg.Lease(msg), untilShutdown: msg.Context()}
	if d := delivery.OfMessage(msg); d != nil {
		h.untilShutdown = d.UntilShutdown()
		d.CheckHookRecords(key.Consumer) // the duplicate of a dead message that has succeeded must not run
	}

	outcome, err := h.acquire(msg)
	if err != nil {
		return nil, err
	}

	if outcome == inbox.Duplicate {
		return nil, inboxkey.ReportDuplicate(msg, l.metrics, key, h.firsts, l.cfg.Inbox.Logger)
	}
	if outcome == inbox.InFlight {
		l.metrics.InFlight.Add(msg.Context(), 1, key.Consumer)
		// Delay the nack, or the broker would redeliver the message in a tight loop.
		timeutil.Sleep(msg.Context(), min(h.lease.Left, maxInFlightHold), l.cfg.UnitOfWork.Closing)
		return nil, inbox.ErrInFlight
	}

	// The messages that the handler publishes inherit the tenant from its context. The deferred call restores the
	// original context.
	defer msg.SetContext(msg.Context())
	msg.SetContext(inboxkey.WithTenant(msg.Context(), key))
	return h.run(msg, next)
}

// run calls the handler, then marks the message processed or, on any failure, releases the lease.
func (h *leasedRun) run(msg *message.Message, next message.HandlerFunc) (produced []*message.Message, err error) {
	ctx := msg.Context()
	d := delivery.OfMessage(msg)
	asDelivered := delivery.Capture(msg)

	// The handler's context has no transaction, and is canceled if the lease is lost.
	leaseCtx, cancel := context.WithCancelCause(txmark.Remove(ctx))
	defer cancel(nil)
	stopRenewing := h.startRenewing(leaseCtx, cancel)

	completed := false
	defer func() {
		stopRenewing()
		msg.SetContext(ctx)

		// The handler has panicked, so the code after its call has not counted the failure.
		if err == failure.ErrDidNotReturn { //nolint:errorlint // unwrapped only if the handler did not return
			h.metrics.Failed.Add(ctx, 1, h.key.Consumer)
		}
		if completed {
			return
		}

		// The run has failed, and a retry or a dead letter needs the original message. A transient error counts as no
		// attempt, so it does not matter then whether the lease was lost.
		asDelivered.Restore(msg)
		if h.leaseIsHandedOver {
			return
		}

		lost := h.release(ctx)
		if inbox.Transient(err) {
			return
		}

		// If the lease is lost, another delivery may be handling the message, so this failure must not dead-letter it.
		// ErrLeaseLost makes the error transient. A panic is recovered so that it gets that error too.
		if lost || delivery.IsClaimLost(context.WithoutCancel(ctx), h.key.Claim, h.leaseDuration) {
			if p := recover(); p != nil {
				err = middleware.RecoveredPanicError{V: p, Stacktrace: string(debug.Stack())}
			}
			err = h.reportLostLease(errors.Join(inbox.ErrLeaseLost, err))
		}
	}()

	// With an outbox, the messages that the handler publishes are buffered until its success is recorded.
	handlerCtx := leaseCtx
	var published storeapi.Collected = nothingCollected{}
	errorReplies := &delivery.ErrorReplies{}
	if h.cfg.Outbox != nil {
		handlerCtx, published = storeapi.OutboxOf(h.cfg.Outbox).Collect(leaseCtx)
		handlerCtx, errorReplies = delivery.WithErrorReplies(handlerCtx)
	}

	// Handling is the handler's context. It tells the library calls that the handler makes, such as Erase, which
	// message is being handled and in which mode.
	handling := &delivery.Handling{
		Context: handlerCtx,
		Mode:    delivery.InLease,
		Work:    h.work,
		Keys:    func() []inbox.Key { return []inbox.Key{h.key} },
	}
	defer handling.End()

	// A call that has lost a leased handler's context logs its warning with log/slog. A rehearsal must see that
	// warning, and such a call can reach the router's logger only through the pool's gate.
	if delivery.FromContext(ctx).Rehearsal() != nil {
		gate := backend.Of(h.work).Gate()
		gate.AddLeasedHandler(&h.reporter)
		defer gate.RemoveLeasedHandler(&h.reporter)
	}

	msg.SetContext(handling)
	began := h.metrics.Now(ctx)

	// If the run times out, the watch pings the database at that moment, for ExcuseWithoutTx below.
	timeout := h.tx.WatchTimeout(ctx, msg)
	defer timeout.Stop()

	// Record whether the handler does anything besides calling throttle.Intake. If it does, its inbox row must stay
	// when the throttled message dies, because another run would repeat those effects.
	effects := delivery.FromContext(ctx).Effects()
	effects.BeginLeased()

	err = failure.ErrDidNotReturn // remains if the handler panics
	produced, err = callHandler(next, msg)

	// Read this now. stopRenewing can wait for a running renewal, and the time limit may expire during that wait. A
	// handler that has returned in time would then look canceled.
	cancelErr := ctx.Err()
	timeout.Stop()
	effects.End(len(produced) > 0 || errorReplies.Any())

	err = failure.OrNack(msg, err)
	began = h.metrics.Handler.Since(ctx, began, h.key.Consumer)
	stopRenewing()

	topic := message.PublishTopicFromCtx(ctx)

	// A pause of the consumer has kept the handler from starting, or cqrs has found none. Neither counts as a failure.
	if failure.IsPaused(err) || failure.IsIgnored(err) {
		return nil, err
	}

	// A stage between here and the handler can fail after the handler has returned nil.
	succeeded := (err == nil || d.ReturnedNil()) && !failure.IsNacked(msg)

	if errors.Is(context.Cause(leaseCtx), inbox.ErrLeaseLost) {
		if succeeded {
			h.storeSuccess(ctx)
		}
		return nil, h.reportLostLease(errors.Join(inbox.ErrLeaseLost, err))
	}
	if !succeeded {
		h.metrics.Failed.Add(ctx, 1, h.key.Consumer)

		// A timeout during a database outage does not count as an attempt.
		return nil, h.tx.ExcuseWithoutTx(ctx, timeout, err)
	}

	insertsProduced := h.cfg.Outbox != nil && len(produced) > 0
	switch {
	case err != nil: // from a stage between here and the handler
	case insertsProduced && topic == "":
		err = single.ErrNoPublishTopic
	case cancelErr != nil: // a canceled handler may have returned nil without finishing
		err = fmt.Errorf("the handler returned after its context was canceled: %w", cancelErr)
	}
	if err != nil {
		msg.SetContext(ctx)
		return nil, h.abandonSuccess(msg, err)
	}

	// The handler may have returned msg itself, with a delay in its context. The next step replaces that context, so
	// SetDelay copies the delay to the metadata first. It can fail only in a delay generator, and none is configured.
	if insertsProduced && slices.Contains(produced, msg) {
		_ = output.SetDelay(delay.PublisherConfig{}, topic, msg)
	}
	msg.SetContext(ctx)

	insertOutgoing := func(ctx context.Context) error {
		// The handler's library calls, such as Erase, can defer writes until the message is marked as processed.
		if err := handling.RunDeferred(ctx); err != nil {
			return err
		}

		if errorReplies.Any() {
			// The handler replied with an error (see Watermill's package requestreply). Mark the
			// command as processed and publish that reply, but discard the handler's other outgoing
			// messages.
			return errorReplies.InsertInto(ctx, h.cfg.Outbox)
		}

		if err := published.Insert(ctx); err != nil {
			return err
		}
		if err := runCompletions(ctx, h.work, handling.Completions()); err != nil {
			return err
		}
		if !insertsProduced {
			return nil
		}

		// WithoutDelay keeps the outgoing messages from inheriting a delay from the incoming message's context.
		return h.cfg.Outbox.Stage(output.WithoutDelay(ctx), topic, produced...)
	}

	// A goroutine of the handler that publishes or calls OnComplete after this decision must get an error.
	handling.End()
	hasPublished := published.Close()
	hasOutput := hasPublished || handling.HasWrites() || errorReplies.Any() || insertsProduced
	if err := h.complete(msg, insertOutgoing, hasOutput); err != nil {
		return nil, err
	}

	completed = true
	h.metrics.Commit.Since(ctx, began, h.key.Consumer)
	h.metrics.Handled.Add(ctx, 1, h.key.Consumer)

	// The outbox has stored the returned messages, so Watermill must not publish them too.
	if h.cfg.Outbox != nil {
		return nil, nil
	}
	return produced, nil
}

// nothingCollected stands in for the published messages of a handler without an outbox.
type nothingCollected struct{}

func (nothingCollected) Insert(context.Context) error { return nil }

func (nothingCollected) Close() (hasEntries bool) { return false }

// reportLostLease counts and logs a lease that was lost after the handler started. The handler's external
// effects may happen twice.
//
// It returns the run's error. If an outage has caused the loss, that error includes failure.ErrRenewalOutage, so that
// the attempts stage does not make the message back off.
func (h *leasedRun) reportLostLease(err error) error {
	h.metrics.LeaseLost.Add(context.Background(), 1, h.key.Consumer)
	logLeaseLost.Log(h.cfg.Inbox.Logger, inboxkey.LogFields(h.key).Add(watermill.LogFields{
		"lease": h.leaseDuration.String(),
		"error": inbox.Clean(err.Error(), pipeline.ShortErrorLength),
	}))

	if h.lostInOutage.Load() {
		err = fmt.Errorf("%w: %w", failure.ErrRenewalOutage, err)
	}
	return fmt.Errorf("%w (the handler had already started)", err)
}

// leasedRun is the lease on one message while its handler runs.
//
// If key.Claim is set, the inbox subscriber already holds and renews a lease on the message. The run then takes no
// second lease, and uses the subscriber's lease to mark the message as processed.
type leasedRun struct {
	*stage
	key           inbox.Key
	leaseDuration time.Duration
	untilShutdown context.Context // see [delivery.Delivery.UntilShutdown]
	lease         delivery.Lease
	firsts        *delivery.Firsts // TakeLease records here why a message is a duplicate, for inboxkey.ReportDuplicate
	lostInOutage  atomic.Bool      // the lease was lost because the database was unavailable

	// These fields describe what has happened since the handler returned nil.
	mayHaveCommitted  bool // a transaction has tried to commit the success
	isRehearsed       bool // a rehearsal has interrupted that commit, as a crash would
	successIsStored   bool // see storeSuccess
	leaseIsHandedOver bool // the attempts stage releases the lease when it marks the message as dead
}

// acquire takes the lease in a separate transaction, and sets h.lease and h.firsts. If the inbox subscriber already
// holds a lease, acquire only checks that one.
//
// acquire retries while the database is unavailable. If an earlier try committed but its response was
// lost, it recognizes that lease by its token and uses it.
func (h *leasedRun) acquire(msg *message.Message) (outcome inbox.Outcome, err error) {
	if h.key.Claim != nil {
		return h.startUnderClaim(msg.Context())
	}

	_, err = h.tx.Run(msg, nil, func(msg *message.Message) (_ []*message.Message, err error) {
		ctx := msg.Context()
		earlierLease := h.lease // of an earlier try, if there was one
		h.firsts = new(delivery.Firsts)

		outcome, h.lease, err = h.leases.TakeLease(ctx, h.key, h.leaseDuration, h.firsts)
		if err != nil {
			h.lease = earlierLease
			return nil, fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		if outcome != inbox.InFlight {
			return nil, nil
		}

		// The message is leased. If the earlier try's token renews that lease, it belongs to this delivery.
		if earlierLease.Receipt != "" {
			if err := h.leases.RenewLease(ctx, h.key, earlierLease, h.leaseDuration); err == nil {
				outcome = inbox.Fresh
				h.lease = earlierLease
				return nil, nil
			}
		}

		return nil, inbox.ErrInFlight // roll back, because the transaction may be aborted
	})
	if errors.Is(err, inbox.ErrInFlight) {
		return inbox.InFlight, nil
	}
	if err != nil && !inbox.Transient(err) {
		// The handler has not run, so the failure must not count against the message.
		return outcome, fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}

	return outcome, err
}

// startUnderClaim checks the inbox subscriber's lease. The message may have been canceled or erased since it was
// claimed, or since the handler's last run.
//
// Start also records in the message's row that the handler has started, after which it is too late to
// cancel the message. A claim without Start cannot be checked here, so only markProcessed detects its loss.
func (h *leasedRun) startUnderClaim(ctx context.Context) (inbox.Outcome, error) {
	claim, ok := h.key.Claim.(delivery.LeaseStarter)
	if !ok {
		return inbox.Fresh, nil
	}

	outcome, err := claim.Start(ctx)
	if err != nil {
		return outcome, fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	return outcome, nil
}
