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

// seam chooses the [identity.Strategy] of a delivery. It is the only link from this package to package rewriting.
//
// A delivery starts with [identity.Plain]. It changes to [rewriting.Strategy] if the application asks for probes,
// or once the watcher has found a changed ID or a part. A handler without middlewares needs no watcher.
type seam struct {
	e       *executor
	watcher rewriting.Watcher
	watches bool
}

type consumers = rewriting.Consumers

func newConsumers(store FailureStore, cfg AttemptsConfig) *consumers {
	return &consumers{
		Functions: cfg.functions(),
		Parts:     storeapi.InboxOf(store).Parts,
		ReadCopy:  storeapi.InboxOf(store).ReadCopy,
	}
}

// watch starts the watcher. Without middlewares, only a stored message can need it, because of its row.
func (s *seam) watch() {
	e := s.e
	if e.ids.Final && !rewriting.InRow(e.record.Delivery.Stored) {
		return
	}

	s.watcher = rewriting.Watcher{
		Consumers: e.consumers,
		Host:      host{e},
		Entered:   &e.record,
		Context:   e.ctx,
	}
	s.watches = true
	s.choose()
}

// choose changes the strategy if the watcher has found a reason. It reports whether the strategy is still plain.
func (s *seam) choose() (plain bool) {
	e := s.e
	_, plain = e.names.(identity.Plain)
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

	e.names = rewriting.NewStrategy(&s.watcher, next)
	return false
}

// run calls next, which runs the application's middlewares and the handler.
func (s *seam) run(next message.HandlerFunc) ([]*message.Message, error) {
	if !s.watches {
		return next(s.e.msg)
	}

	produced, err := s.watcher.Run(s.e.msg, next)

	// The plain strategy does not probe, so it can have stored the message with a tenant or idempotency key
	// that the middlewares have now changed.
	r := &s.e.record
	plain := s.choose()
	if plain && r.KeyWasWrong() {
		r.Changes.Key.Store(true)
		s.warnOfProvisionalKey()
	}

	return produced, err
}

// beforeWaiting is called before a message is named that must wait for its first run.
func (s *seam) beforeWaiting() {
	if !s.watches {
		return
	}

	s.watcher.RefreshMark()
	plain := s.choose()
	if plain && s.e.record.KeyNeedsMiddlewares(s.e.ctx) {
		s.warnOfProvisionalKey()
	}
}

func (s *seam) warnOfProvisionalKey() {
	key := s.e.record.Key
	if s.e.isFirst(identity.LogKeyProvisional.Event, key.Consumer) {
		identity.LogKeyProvisional.Log(s.e.cfg.Logger, fields(key))
	}
}

// reload is called before a message is named whose failure may have occurred in another process.
func (s *seam) reload(timeout time.Duration) error {
	if !s.watches {
		return nil
	}
	defer s.choose()
	return s.watcher.LoadMark(timeout)
}

// afterError is called after the following stages have returned cause. If done is true, err is the result of
// the delivery.
func (s *seam) afterError(cause error) (done bool, err error) {
	if !s.watches {
		return false, nil
	}
	if err := s.watcher.CheckFailure(cause); err != nil {
		return true, errors.Join(cause, err)
	}
	return s.afterSwallowed(cause)
}

// afterSwallowed is like afterError, for a stored message whose error a middleware has swallowed.
func (s *seam) afterSwallowed(cause error) (done bool, err error) {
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

// mayBeStored reports whether a redelivery may already be stored under an ID from the middlewares. A whole backlog
// may repeat, so SkipStored checks such messages without probes.
func (s *seam) mayBeStored() bool {
	r := &s.e.record
	return r.Delivery.KeepIdentical && r.Changes.ID.Load() && !delivery.ReceiptIn(s.e.ctx).MayRepeat
}

// isWhole reports whether a run that has passed the inbox stage has covered the whole message.
func (s *seam) isWhole() bool { return !s.watches || !s.watcher.MayHaveParts() }

// countedIDs returns the IDs under which earlier failures of a running message can be counted.
func (s *seam) countedIDs(queued bool) []string { return rewriting.CountedIDs(s.e.record, queued) }

// MayDeadLetter implements [pipeline.Attempts].
func (a *attemptsStage) MayDeadLetter(msg *message.Message) bool {
	e := executorOf(msg)
	if e == nil || !e.seam.isWhole() { // a part can finish the row of its message, which ends the lease
		return true
	}

	d := e.record.Delivery
	if d.Result().PassedInside {
		// The lookup does not find the row of an accepted message, which a run that has passed has finished.
		return e.record.Key.Claim == nil && !e.hasPassed()
	}

	if d.Stored != nil && isLost(context.WithoutCancel(e.ctx), d.Stored.Claim, releaseTimeout) {
		return false
	}

	return !e.isRejectedDuplicate()
}

// NextPart implements [pipeline.Attempts].
func (a *attemptsStage) NextPart(msg *message.Message) error {
	if e := executorOf(msg); e != nil && e.seam.watches {
		return e.seam.watcher.NextPart(msg)
	}
	return nil
}

// SkipStored implements [pipeline.Attempts].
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
			skip(msg, a.metrics, key, nil, a.cfg.Logger)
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

// realDelivery returns d, or the delivery for which d is a probe.
func realDelivery(d *delivery.Delivery) *delivery.Delivery {
	if d.Probe != nil {
		return d.Probe.Of
	}
	return d
}

// host implements [rewriting.Host].
type host struct{ e *executor }

func (h host) State(key inbox.Key) (inbox.State, error) { return h.e.stateOf(key) }
func (h host) UntilAvailable(call func() error) error   { return h.e.untilAvailable(call) }
func (h host) Uncount()                                 { h.e.writer.uncount() }
func (h host) Retire(key inbox.Key)                     { h.e.writer.retire(key) }

func (h host) CountBeforeStart() int {
	n, _ := h.e.writer.countBeforeStart()
	return n
}

func (h host) LogUnrecorded(err error, operation string) {
	h.e.logUncounted(err, operation, h.e.record.Key)
}

func (h host) Known(key inbox.Key) bool {
	ctx, cancel := h.e.storeContext(h.e.record)
	defer cancel()
	return h.e.isKnown(ctx, key)
}

func (h host) Fail(r identity.Record, cause error) error {
	f := h.e.failure(failedRun, cause, notCounted)
	f.source = fromNowhere
	_, err := h.e.settleRun(r, f)
	return err
}

func (h host) Requeue(r identity.Record, cause error) (bool, error) {
	res, err := h.e.writer.postpone(r, h.e.failure(unfinished, cause, notCounted))
	return res.action == retryLater, err
}
