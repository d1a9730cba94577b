package middleware

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	"github.com/watermill-inbox/watermill-inbox/middleware/internal/rewriting"
)

// A part is one of several messages that a middleware passes on for a single delivery. The watcher observes each run
// for parts and changed IDs. A consumer is marked, in memory and in the store, once a part has had the ID of its whole
// message. A processed ID then no longer proves that the whole message is processed.

// strategyChooser chooses the [identity.Strategy] of a delivery, which names the row of a stored message. It is the
// seam between this package and package rewriting, which supports middlewares that change IDs or split a message
// into parts. No other file uses that package.
//
// A delivery starts with [identity.Plain]. It changes to [rewriting.Strategy] if the application asks for probes,
// or once the watcher has found a changed ID or a part. A probe runs the application's middlewares without the
// handler. A handler without middlewares needs no watcher.
type strategyChooser struct {
	executor *executor
	watcher  rewriting.Watcher
	watches  bool // watcher is set
}

// consumers is an alias, so that attempts.go need not import package rewriting.
type consumers = rewriting.Consumers

func newConsumers(store FailureStore, cfg AttemptsConfig) *consumers {
	return &consumers{
		Functions: cfg.functions(),
		Parts:     storeapi.InboxOf(store).Parts,
		ReadCopy:  storeapi.InboxOf(store).ReadCopy,
	}
}

// watch starts the watcher. Without middlewares, only a stored message can need it, because of its row.
func (s *strategyChooser) watch() {
	e := s.executor
	if e.ids.Final && !rewriting.InRow(e.record.Delivery.Stored) {
		return
	}

	s.watcher = rewriting.Watcher{
		Consumers: e.consumers,
		Host:      rewritingHost{e},
		Entered:   &e.record,
		Context:   e.ctx,
	}
	s.watches = true
	s.choose()
}

// choose changes the strategy if the watcher has found a reason. It reports whether the strategy is still plain.
func (s *strategyChooser) choose() (plain bool) {
	e := s.executor
	_, plain = e.strategy.(identity.Plain)
	if !plain {
		return false
	}

	wantsProbes := e.application != nil && e.application.Probe
	if !s.watcher.Found() && !wantsProbes {
		return true
	}

	var next message.HandlerFunc
	if e.application != nil { // only a pipeline keeps a probe from the handler
		next = e.next
	}

	e.strategy = rewriting.NewStrategy(&s.watcher, next)
	return false
}

// run calls next, which runs the application's middlewares and the handler. It then updates the strategy with what the
// watcher has seen. If the middlewares have changed a stored message's tenant or idempotency key, it records that for
// the consumer, and warns.
func (s *strategyChooser) run(next message.HandlerFunc) ([]*message.Message, error) {
	if !s.watches {
		return next(s.executor.msg)
	}

	produced, err := s.watcher.Run(s.executor.msg, next)

	// The plain strategy does not probe, so it can have stored the message with a tenant or idempotency key
	// that the middlewares have now changed.
	r := &s.executor.record
	plain := s.choose()
	if plain && r.KeyWasWrong() {
		r.Changes.Key.Store(true)
		s.warnOfProvisionalKey()
	}

	return produced, err
}

// beforeWaiting updates the strategy before it names a message that must wait for its first run. It warns if the
// message will be stored with a tenant or idempotency key that a middleware may still change.
func (s *strategyChooser) beforeWaiting() {
	if !s.watches {
		return
	}

	s.watcher.RefreshMark()
	plain := s.choose()
	if plain && s.executor.record.KeyNeedsMiddlewares(s.executor.ctx) {
		s.warnOfProvisionalKey()
	}
}

// warnOfProvisionalKey warns, once per consumer, that messages are stored with a tenant or idempotency key that was
// computed before the application's middlewares.
func (s *strategyChooser) warnOfProvisionalKey() {
	key := s.executor.record.Key
	if s.executor.claimFirstWarning(identity.LogKeyProvisional.Event, key.Consumer) {
		identity.LogKeyProvisional.Log(s.executor.cfg.Logger, keyFields(key))
	}
}

// reload reads whether another process has found that the consumer splits messages, and updates the strategy.
// It is called before a message is named whose failure may have occurred in such a process.
func (s *strategyChooser) reload(timeout time.Duration) error {
	if !s.watches {
		return nil
	}
	defer s.choose()
	return s.watcher.LoadMark(timeout)
}

// afterError lets the watcher examine cause, the error of the following stages, and updates the strategy.
// If done is true, the failure needs no further handling, and err is the result of the delivery.
func (s *strategyChooser) afterError(cause error) (done bool, err error) {
	if !s.watches {
		return false, nil
	}
	if err := s.watcher.CheckFailure(cause); err != nil {
		return true, errors.Join(cause, err)
	}
	return s.afterSwallowed(cause)
}

// afterSwallowed is like afterError, for a stored message whose error a middleware has swallowed.
func (s *strategyChooser) afterSwallowed(cause error) (done bool, err error) {
	if !s.watches {
		return false, nil
	}
	if plain := s.choose(); plain {
		return false, nil
	}

	// If a part has finished the message's row, the failure is stored in a separate row.
	moved, err := s.watcher.FailRemainder(cause)
	if err != nil {
		return true, err
	}
	return moved, nil
}

// mayBeStored reports whether a redelivery may already be stored under an ID that the middlewares give it.
// [queuer.tryBehind] must then name the row before its lookup, which needs a probe.
//
// It returns false if the subscriber reports only that the message may repeat. That can apply to a whole backlog, so
// [attemptsStage.SkipStored] checks those messages during their ordinary run instead.
func (s *strategyChooser) mayBeStored() bool {
	r := &s.executor.record
	return r.Delivery.KeepIdentical && r.Changes.ID.Load() && !delivery.ReceiptIn(s.executor.ctx).MayRepeat
}

// isWhole reports whether a run that has passed the inbox stage has covered the whole message. If not, a later part
// may still be unprocessed, so a failed delivery must not be acked as a duplicate. It can query the store for the
// mark.
func (s *strategyChooser) isWhole() bool { return !s.watches || !s.watcher.MayHaveParts() }

// countedIDs returns the IDs under which earlier failures of a running message can be counted.
func (s *strategyChooser) countedIDs(queued bool) []string {
	return rewriting.CountedIDs(s.executor.record, queued)
}

// MayDeadLetter implements [pipeline.Attempts]. It reports whether a failed delivery may go to the dead-letter topic.
// It must not if the message is processed or a duplicate, or if the delivery has lost its lease.
func (a *attemptsStage) MayDeadLetter(msg *message.Message) bool {
	e := executorOf(msg)
	if e == nil || !e.chooser.isWhole() { // a part can finish the row of its message, which ends the lease
		return true
	}

	d := e.record.Delivery
	if d.Result().PassedInside {
		// The lookup does not find the row of an accepted message, which a run that has passed has finished.
		return e.record.Key.Claim == nil && !e.isConfirmedKeyKnown()
	}

	if d.Stored != nil && isClaimLost(context.WithoutCancel(e.ctx), d.Stored.Claim, releaseTimeout) {
		return false
	}

	return !e.isRejectedDuplicate()
}

// NextPart implements [pipeline.Attempts]. It tells the watcher that a middleware passes on a further message.
func (a *attemptsStage) NextPart(msg *message.Message) error {
	if e := executorOf(msg); e != nil && e.chooser.watches {
		return e.chooser.watcher.NextPart(msg)
	}
	return nil
}

// SkipStored implements [pipeline.Attempts]. It runs inside the application's middlewares, and keeps a message from
// the handler if its final ID shows that it is already retrying or dead in another row.
func (a *attemptsStage) SkipStored(next message.HandlerFunc) message.HandlerFunc {
	if a.ids.Final {
		return next
	}

	return func(msg *message.Message) ([]*message.Message, error) {
		if err := a.dropCopy(msg); err != nil {
			return nil, err
		}

		key, stored, err := a.consumers.IsStored(msg)
		if err != nil {
			return nil, err
		}
		if stored {
			reportDuplicate(msg, a.metrics, key, nil, a.cfg.Logger)
			return nil, nil
		}

		return next(msg)
	}
}

// skipsHandler reports whether msg belongs to a probe. A library middleware among the application's
// middlewares must not record it as processed.
func skipsHandler(msg *message.Message) bool {
	d := delivery.In(msg.Context())
	return d != nil && d.Probe != nil && delivery.Of(msg) != nil
}

// realDelivery returns d, or the delivery for which d is a probe. It lets a middleware call [Attempt] during a probe.
func realDelivery(d *delivery.Delivery) *delivery.Delivery {
	if d.Probe != nil {
		return d.Probe.Of
	}
	return d
}

// rewritingHost gives package rewriting the operations of an executor. [rewriting.Host] describes them.
type rewritingHost struct{ executor *executor }

func (h rewritingHost) State(key inbox.Key) (inbox.State, error) { return h.executor.stateOf(key) }
func (h rewritingHost) UntilAvailable(call func() error) error {
	return h.executor.untilAvailable(call)
}
func (h rewritingHost) Uncount()             { h.executor.writer.uncount() }
func (h rewritingHost) Retire(key inbox.Key) { h.executor.writer.retire(key) }

func (h rewritingHost) CountBeforeStart() int {
	n, _ := h.executor.writer.countBeforeStart()
	return n
}

func (h rewritingHost) LogUnrecorded(err error, operation string) {
	h.executor.logWriteFailure(err, operation, h.executor.record.Key)
}

func (h rewritingHost) Known(key inbox.Key) bool {
	ctx, cancel := h.executor.storeContext(h.executor.record)
	defer cancel()
	return h.executor.isKnownDuplicate(ctx, key)
}

func (h rewritingHost) Fail(r identity.Record, cause error) error {
	f := h.executor.failure(failedRun, cause, notCounted)
	f.source = fromNowhere // a part has finished the delivered row
	_, err := h.executor.settleRun(r, f)
	return err
}

func (h rewritingHost) Requeue(r identity.Record, cause error) (bool, error) {
	res, err := h.executor.writer.postpone(r, h.executor.failure(unfinished, cause, notCounted))
	return res.action == retryLater, err
}
