package middleware

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// failed counts a failure, and then schedules a retry or marks the message as dead. It returns nil
// if the delivery can be acked.
func (e *executor) failed(s identity.Sighting, cause error, begun bool) error {
	if e.timed != nil {
		e.timed.failing.Store(true)
		defer e.timed.failing.Store(false)
	}
	r := e.confirmed()
	begun = begun && r.Key.MessageID == e.record.Key.MessageID // countBeforeStart counts under the delivered ID
	if err := e.failedAs(r, cause, begun); err != nil || !e.keepsPayloads {
		return err
	}
	return e.checkFailedReuse(s, r)
}

func (e *executor) failedAs(r identity.Record, cause error, begun bool) error {
	if unusable(cause) || !identity.ValidID(r.Key.MessageID) {
		return e.markInvalidDead(r, cause)
	}
	if r.Key.Validate() != nil {
		return cause
	}
	if !r.Ambiguous() && !r.Delivery.FailedInside() && e.isDuplicate(r) {
		return nil
	}
	// A processed or canceled inner ID does not make the message a duplicate, because it may be that of the first part.
	if stored := r.Distinct(); stored.Key.MessageID != r.Key.MessageID && e.isDuplicate(stored) {
		return nil // the message was canceled or erased under its generated ID
	}
	if e.isCanceled(r) {
		skip(e.msg, e.metrics, e.record.Key, nil, e.cfg.Logger)
		return nil
	}
	if RetryAfter(cause) > 0 {
		r.Details.Grace = e.grace
	}
	n, kept, err := e.count(r, cause, begun)
	switch {
	case errors.Is(err, delivery.ErrIDTaken):
		return e.failedAs(r.Apart(err), cause, false)
	case errors.Is(err, inbox.ErrInFlight):
		// Another delivery has taken over the message's lease, and will record its own outcome.
		return errors.Join(cause, err)
	case err != nil:
		e.logUncounted(err, "count", r.Key)
		return errors.Join(cause, err)
	case kept:
		e.delayAck()
		return nil
	case IsPermanent(cause):
		return e.markDead(r, n, cause, logDeadPermanently)
	case e.policy.dead(n, cause):
		return e.markDead(r, n, cause, logDeadAfterAttempts)
	}
	return e.holdForRetry(r, n, cause)
}

// isDuplicate reports whether the message is already processed or was stored by Accept, and if so
// records the delivery as skipped. Without this check, a duplicate that fails in an application's
// middleware, before deduplication, would be counted as a failure.
func (e *executor) isDuplicate(r identity.Record) bool {
	key := r.Message()
	ctx, cancel := e.storeContext(r)
	defer cancel()
	ctx, firsts := inbox.WithFirsts(ctx)
	seen := e.lookUp(ctx, key)
	if seen {
		skip(e.msg, e.metrics, key, firsts, e.cfg.Logger)
	}
	return seen
}

// count records a failed delivery and returns the number of failures so far. If the policy uses the
// retry queue, count also tries to store the message there; kept reports whether it did.
func (e *executor) count(r identity.Record, cause error, counted bool) (n int, kept bool, err error) {
	if e.policy.Aside {
		if n, kept, err = e.postpone(e.excuseEarly(r, cause, counted, false), cause, counted); err == nil || errors.Is(err, inbox.ErrInFlight) || errors.Is(err, delivery.ErrIDTaken) {
			return n, kept, err
		}
	}
	n, err = e.fail(e.excuseEarly(r, cause, counted, e.policy.Crowded == nil), cause, counted)
	return n, false, err
}

// excuseEarly keeps a failure from counting as an attempt if the broker has redelivered the message
// before its backoff elapsed. That can happen if the message stays unacked during the backoff,
// because it can move to another process, or if its ack arrives too late.
// The failure still counts with CountBeforeStart, or if the error requests a delay.
func (e *executor) excuseEarly(r identity.Record, cause error, counted, unacked bool) identity.Record {
	scheduled := len(e.policy.Pauses) > 0 && !counted && RetryAfter(cause) == 0
	if scheduled && (unacked || errors.Is(cause, delivery.ErrAckDeadline)) {
		r.Details.Earliest = e.policy.earliest
	}
	return r
}

// fail records a failed delivery without storing the message, and returns the number of failures.
func (e *executor) fail(r identity.Record, cause error, counted bool) (int, error) {
	ctx, cancel := e.storeContext(r)
	defer cancel()
	return e.store.Fail(ctx, r.Failure(cause, counted))
}

// holdForRetry keeps a failed delivery unacked until its retry is due or RetryPolicy.Hold is reached. If
// the wait delays other messages (see RetryPolicy.Crowded), holdForRetry moves the message to the retry
// queue, so that the delivery can be acked.
func (e *executor) holdForRetry(r identity.Record, n int, cause error) error {
	wait, key := e.backoff(n, cause), e.record.Key
	e.unacked.set(key, n)
	if wait <= 0 {
		return cause
	}
	e.logNextTry(r.Key, r.Topic, n, wait, cause)
	e.backoffs.begin(key, wait, e.policy.Crowded == nil)
	result := e.hold(wait)
	if result == holdCrowded {
		r.Details.Grace = 0 // count has already applied the grace period
		_, kept, err := e.postpone(r, cause, true)
		if errors.Is(err, delivery.ErrIDTaken) {
			_, kept, _ = e.postpone(r.Apart(err), cause, false)
		}
		if kept {
			e.backoffs.clear(key)
			return nil
		}
		wait, _ = e.backoffs.remaining(key)
		e.backoffs.begin(key, wait, e.policy.Crowded == nil)
		result = e.hold(wait)
	}
	if result == holdElapsed {
		e.backoffs.clear(key)
		if unlessNacked(e.msg, nil) == nil { // a nacked message is redelivered by the broker
			return errDue
		}
	}
	return cause
}

// forgetOuterID resets the failure count that was recorded under the ID with which the message was
// delivered. It does so only if the message has been stored under a different ID, for example
// because a middleware changed the ID.
func (e *executor) forgetOuterID(stored identity.Record) {
	if id := e.record.Key.MessageID; id != stored.Key.MessageID && identity.ValidID(id) {
		e.adjust("forget", e.store.Forget)
	}
}

func (e *executor) logUnstored(err error, r identity.Record) {
	logFailedMessageNotStored.Log(e.cfg.Logger, err,
		fields(r.Key).Add(watermill.LogFields{"topic": r.Topic, "bytes": len(r.Delivery.Original.Payload)}))
}

// uncounted acts on a transient error. If the handler has caused it, the message backs off, because
// its next delivery would probably end in the same way. uncounted returns nil if the delivery can be
// acked.
func (e *executor) uncounted(cause error) error {
	nacked := errors.Is(cause, errNacked)
	if !nacked && !errors.As(cause, new(spoiledError)) || e.record.Key.Validate() != nil {
		return cause
	}
	d, key := e.record.Delivery, e.record.Key
	if d.Stored != nil && d.Stored.Key.Claim != nil {
		return cause // the inbox subscriber applies its MinRetry and MaxRetry to an accepted message
	}
	n := e.nacks.get(key) + 1
	e.nacks.set(key, n)
	wait := e.policy.unlimitedBackoff(n) // nacks have no attempt limit either
	// A rolled-back transaction must return to its subscriber immediately. Outside a pipeline, the
	// handler's nack has already reached the subscriber. In both cases the next delivery waits.
	if !nacked || unlessNacked(d.Message, nil) != nil {
		e.backoffs.begin(key, wait, true)
		return cause
	}
	logHandlerFailed.Log(e.cfg.Logger, cause, fields(key).Add(watermill.LogFields{"topic": e.record.Topic}))
	if (e.policy.Aside || d.Stored != nil) && e.postponeUncounted(cause, wait) {
		e.delayAck()
		return nil
	}
	if d.Stored != nil {
		return cause
	}
	e.backoffs.begin(key, wait, e.policy.Crowded == nil)
	result := e.hold(wait)
	if result == holdCrowded {
		if e.postponeUncounted(cause, wait) {
			e.backoffs.clear(key)
			return nil
		}
		wait, _ = e.backoffs.remaining(key)
		e.backoffs.begin(key, wait, true)
		e.policy.Crowded = nil
		result = e.hold(wait)
	}
	if result != holdElapsed {
		return cause
	}
	e.backoffs.clear(key)
	d.HoldUntil = e.holdUntil
	return pipeline.ErrNackDue
}

// postponeUncounted stores the message in the retry queue for wait, and reports whether it did.
func (e *executor) postponeUncounted(cause error, wait time.Duration) bool {
	r := e.confirmed()
	r.Details.Uncounted = true
	policy := e.policy
	defer func() { e.policy = policy }()
	e.policy.MaxAttempts, e.policy.Pauses = -1, []time.Duration{wait}
	_, kept, err := e.postpone(r, cause, true)
	if errors.Is(err, delivery.ErrIDTaken) {
		_, kept, _ = e.postpone(r.Apart(err), cause, true)
	}
	return kept
}

// holdLimit returns when the delivery must stop waiting. A run after [pipeline.ErrNackDue]
// keeps the limit of the previous run, because the message has stayed unacked.
func (e *executor) holdLimit(hold time.Duration) time.Time {
	d := e.record.Delivery
	if end := d.HoldUntil; !end.IsZero() {
		d.HoldUntil = time.Time{}
		return end
	}
	return time.Now().Add(hold)
}

// finish returns the result of a delivery. If the delivery is ending and a nack would discard a
// message that the broker should redeliver, finish stores the message, even if that breaks the order.
func (e *executor) finish(err error) error {
	d := e.record.Delivery
	if outcome, _ := d.Outcome(); err == nil && outcome != delivery.Failed {
		e.nacks.forget(e.record.Key)
	}
	if err == nil || d.Discards == nil || !d.Discards(err) || errors.Is(err, inbox.ErrPhantom) || !e.canQueue() {
		return err
	}
	select {
	case <-e.policy.Ending:
	case <-e.ctx.Done():
	default:
		return err // the pipeline holds the message
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), countTimeout)
	defer cancel()
	e.ctx = ctx
	e.entered.Restore(e.msg)
	_ = e.loadMark(markTimeout) // forceQueue logs an unavailable database
	if kept, _ := e.forceQueue(e.confirmed()); kept {
		return nil
	}
	return err
}

// defaultHold is the default for RetryPolicy.Hold. It is below the ack timeout of most brokers.
const defaultHold = 20 * time.Second

// backoffs tracks the backoff of failed messages that remain unacked in the broker instead of moving
// to the retry queue. A long backoff can span several redeliveries. The state is in memory, so
// after a restart the messages are retried immediately.
type backoffs struct {
	ends bounded.Map[inbox.Key, backoffEnd]
}

const maxBackoffs = 10_000

type backoffEnd struct {
	time.Time
	inPlace bool // the message cannot move to the retry queue
}

func (p *backoffs) begin(key inbox.Key, wait time.Duration, inPlace bool) {
	stale := time.Now().Add(-time.Hour) // another replica has probably handled the message
	p.ends.DeleteFunc(func(end backoffEnd) bool { return end.Before(stale) })
	p.ends.Set(messageKey(key), backoffEnd{time.Now().Add(wait), inPlace})
}

// remaining returns the remaining backoff of a message. inPlace is true if the message must wait
// unacked, because it cannot be moved to the retry queue.
func (p *backoffs) remaining(key inbox.Key) (left time.Duration, inPlace bool) {
	end, found := p.ends.Get(messageKey(key))
	if !found {
		return 0, false
	}
	if left = time.Until(end.Time); left <= 0 {
		p.ends.CompareAndDelete(messageKey(key), end)
	}
	return max(0, left), end.inPlace
}

func (p *backoffs) clear(key inbox.Key) { p.ends.Delete(messageKey(key)) }

// messageKey reduces a key to the consumer and message ID, which are the same in every delivery.
func messageKey(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}

// holdResult is the reason why a delivery stopped waiting for its backoff.
type holdResult int

const (
	holdInterrupted holdResult = iota // the hold ended early; the next delivery waits out the rest
	holdElapsed                       // the backoff has elapsed
	holdCrowded                       // other deliveries are waiting for this delivery
)

// awaitBackoff waits out the backoff that an earlier delivery started, and reports whether the handler
// may run.
func (e *executor) awaitBackoff() bool {
	left, inPlace := e.backoffs.remaining(e.record.Key)
	if inPlace {
		e.policy.Crowded = nil
	}
	return left <= 0 || e.hold(left) != holdInterrupted
}

// hold waits for delay with the delivery unacked, and returns why the wait ended. It returns by
// e.holdUntil at the latest, so that the broker's ack timeout does not expire.
func (e *executor) hold(delay time.Duration) (result holdResult) {
	if step := testStep(e.ctx); step != nil {
		return e.holdInTest(step, delay)
	}
	if slot := e.slot(); slot != nil {
		slot.Yield()
		defer func() {
			if result != holdInterrupted && !slot.Resume(e.ctx) {
				result = holdInterrupted
			}
		}()
	}
	timer := time.NewTimer(min(delay, time.Until(e.holdUntil)))
	defer timer.Stop()
	select {
	case <-timer.C:
		if time.Now().Before(e.holdUntil) {
			return holdElapsed
		}
	case <-e.ctx.Done():
	case <-e.policy.Ending:
	case <-e.policy.Crowded:
		return holdCrowded
	}
	return holdInterrupted
}

// slot returns the delivery's [delivery.Slot], or nil.
func (e *executor) slot() delivery.Slot {
	if delivery.In(e.record.Delivery.Context) != nil {
		return nil // an in-process broker has passed on the receipt of another delivery
	}
	return delivery.ReceiptIn(e.ctx).Slot
}

// backoff returns the policy's backoff. Under routertest, it has no jitter.
func (e *executor) backoff(attempts int, cause error) time.Duration {
	p := e.policy
	wait := p.backoff(attempts, cause)
	if wait <= 0 || testStep(e.ctx) == nil {
		return wait
	}
	if after := min(RetryAfter(cause), p.Longest); after > 0 {
		return after
	}
	return p.scheduled(attempts)
}

// reportScheduled tells routertest the exact backoff of a stored retry.
func (e *executor) reportScheduled(key inbox.Key, wait time.Duration) {
	if step := testStep(e.ctx); step != nil {
		step.Scheduled(key.Consumer, key.MessageID, wait)
	}
}

// holdInTest is [executor.hold] on the clock of routertest.
func (e *executor) holdInTest(step testhook.Step, delay time.Duration) holdResult {
	if step.Hold(e.ctx, delay, e.policy.Ending) {
		e.backoffs.clear(e.record.Key) // the backoff has not ended in real time
		return holdElapsed
	}
	return holdInterrupted
}
