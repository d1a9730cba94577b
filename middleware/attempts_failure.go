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
func (t *turn) failed(s identity.Sighting, cause error, begun bool) error {
	if t.timed != nil {
		t.timed.failing.Store(true)
		defer t.timed.failing.Store(false)
	}
	r := t.confirmed()
	begun = begun && r.Key.MessageID == t.record.Key.MessageID // begin counts under the delivered ID
	if err := t.failedAs(r, cause, begun); err != nil || !t.keepsPayloads {
		return err
	}
	return t.checkFailedReuse(s, r)
}

func (t *turn) failedAs(r identity.Record, cause error, begun bool) error {
	if unusable(cause) || !identity.ValidID(r.Key.MessageID) {
		return t.markInvalidDead(r, cause)
	}
	if r.Key.Validate() != nil {
		return cause
	}
	if !r.Ambiguous() && !r.Delivery.FailedInside() && t.isDuplicate(r) {
		return nil
	}
	if stored := r.Distinct(); stored.Key.MessageID != r.Key.MessageID && t.isDuplicate(stored) {
		return nil // the message was canceled or erased under its generated ID
	}
	if RetryAfter(cause) > 0 {
		r.Details.Grace = t.grace
	}
	n, kept, err := t.count(r, cause, begun)
	switch {
	case errors.Is(err, delivery.ErrIDTaken):
		return t.failedAs(r.Apart(err), cause, false)
	case errors.Is(err, inbox.ErrInFlight):
		// Another delivery has taken over the message's lease, and will record its own outcome.
		return errors.Join(cause, err)
	case err != nil:
		t.logUncounted(err, "count", r.Key)
		return errors.Join(cause, err)
	case kept:
		t.delayAck()
		return nil
	case IsPermanent(cause):
		return t.markDead(r, n, cause, logDeadPermanently)
	case t.policy.dead(n, cause):
		return t.markDead(r, n, cause, logDeadAfterAttempts)
	}
	return t.backOff(r, n, cause)
}

// isDuplicate reports whether the message is already processed or was stored by Accept, and if so
// records the delivery as skipped. Without this check, a duplicate that fails in an application's
// middleware, before deduplication, would be counted as a failure.
func (t *turn) isDuplicate(r identity.Record) bool {
	key := r.Message()
	ctx, cancel := t.storeContext(r)
	defer cancel()
	ctx, firsts := inbox.WithFirsts(ctx)
	seen := t.lookUp(ctx, key)
	if seen {
		skip(t.msg, t.metrics, key, firsts, t.cfg.Logger)
	}
	return seen
}

// count records a failed delivery and returns the number of failures so far. If the policy uses the
// retry queue, count also tries to store the message there; kept reports whether it did.
func (t *turn) count(r identity.Record, cause error, counted bool) (n int, kept bool, err error) {
	if t.policy.Aside {
		if n, kept, err = t.postpone(t.excuseEarly(r, cause, counted, false), cause, counted); err == nil || errors.Is(err, inbox.ErrInFlight) || errors.Is(err, delivery.ErrIDTaken) {
			return n, kept, err
		}
	}
	n, err = t.fail(t.excuseEarly(r, cause, counted, t.policy.Crowded == nil), cause, counted)
	return n, false, err
}

// excuseEarly keeps a failure from counting as an attempt if the broker has redelivered the message
// before its backoff elapsed. That can happen if the message stays unacked during the backoff,
// because it can move to another process, or if its ack arrives too late.
func (t *turn) excuseEarly(r identity.Record, cause error, counted, unacked bool) identity.Record {
	scheduled := len(t.policy.Pauses) > 0 && !counted && RetryAfter(cause) == 0
	if scheduled && (unacked || errors.Is(cause, delivery.ErrAckDeadline)) {
		r.Details.Earliest = t.policy.earliest
	}
	return r
}

// fail records a failed delivery without storing the message, and returns the number of failures.
func (t *turn) fail(r identity.Record, cause error, counted bool) (int, error) {
	ctx, cancel := t.storeContext(r)
	defer cancel()
	return t.store.Fail(ctx, r.Failure(cause, counted))
}

// backOff keeps a failed delivery unacked until its retry is due or RetryPolicy.Hold is reached. If
// the wait delays other messages (see RetryPolicy.Crowded), backOff moves the message to the retry
// queue, so that the delivery can be acked.
func (t *turn) backOff(r identity.Record, n int, cause error) error {
	wait, key := t.pause(n, cause), t.record.Key
	t.unacked.set(key, n)
	if wait <= 0 {
		return cause
	}
	t.logNextTry(r.Key, r.Topic, n, wait, cause)
	t.pauses.begin(key, wait, t.policy.Crowded == nil)
	result := t.hold(wait)
	if result == heldCrowded {
		r.Details.Grace = 0 // count has already applied the grace period
		_, kept, err := t.postpone(r, cause, true)
		if errors.Is(err, delivery.ErrIDTaken) {
			_, kept, _ = t.postpone(r.Apart(err), cause, false)
		}
		if kept {
			t.pauses.over(key)
			return nil
		}
		wait, _ = t.pauses.left(key)
		t.pauses.begin(key, wait, t.policy.Crowded == nil)
		result = t.hold(wait)
	}
	if result == heldDue {
		t.pauses.over(key)
		if unlessNacked(t.msg, nil) == nil { // a nacked message is redelivered by the broker
			return errDue
		}
	}
	return cause
}

// forgetOuterID resets the failure count that was recorded under the ID with which the message was
// delivered. It does so only if the message has been stored under a different ID, for example
// because a middleware changed the ID.
func (t *turn) forgetOuterID(stored identity.Record) {
	if id := t.record.Key.MessageID; id != stored.Key.MessageID && identity.ValidID(id) {
		t.adjust("forget", t.store.Forget)
	}
}

func (t *turn) logUnstored(err error, r identity.Record) {
	logFailedMessageNotStored.Log(t.cfg.Logger, err,
		fields(r.Key).Add(watermill.LogFields{"topic": r.Topic, "bytes": len(r.Delivery.Original.Payload)}))
}

// uncounted acts on a transient error. If the handler has caused it, the message backs off, because
// its next delivery would probably end in the same way. uncounted returns nil if the delivery can be
// acked.
func (t *turn) uncounted(cause error) error {
	nacked := errors.Is(cause, errNacked)
	if !nacked && !errors.As(cause, new(spoiledError)) || t.record.Key.Validate() != nil {
		return cause
	}
	d, key := t.record.Delivery, t.record.Key
	if d.Stored != nil && d.Stored.Key.Claim != nil {
		return cause // the inbox subscriber applies its MinRetry and MaxRetry to an accepted message
	}
	n := t.nacks.get(key) + 1
	t.nacks.set(key, n)
	wait := t.policy.deadHookPause(n) // nacks have no attempt limit either
	// A rolled-back transaction must return to its subscriber immediately. Outside a pipeline, the
	// handler's nack has already reached the subscriber. In both cases the next delivery waits.
	if !nacked || unlessNacked(d.Message, nil) != nil {
		t.pauses.begin(key, wait, true)
		return cause
	}
	logHandlerFailed.Log(t.cfg.Logger, cause, fields(key).Add(watermill.LogFields{"topic": t.record.Topic}))
	if (t.policy.Aside || d.Stored != nil) && t.postponeUncounted(cause, wait) {
		t.delayAck()
		return nil
	}
	if d.Stored != nil {
		return cause
	}
	t.pauses.begin(key, wait, t.policy.Crowded == nil)
	result := t.hold(wait)
	if result == heldCrowded {
		if t.postponeUncounted(cause, wait) {
			t.pauses.over(key)
			return nil
		}
		wait, _ = t.pauses.left(key)
		t.pauses.begin(key, wait, true)
		t.policy.Crowded = nil
		result = t.hold(wait)
	}
	if result != heldDue {
		return cause
	}
	t.pauses.over(key)
	d.HoldUntil = t.holdUntil
	return pipeline.ErrNackDue
}

// postponeUncounted stores the message in the retry queue for wait, and reports whether it did.
func (t *turn) postponeUncounted(cause error, wait time.Duration) bool {
	r := t.confirmed()
	r.Details.Uncounted = true
	policy := t.policy
	defer func() { t.policy = policy }()
	t.policy.MaxAttempts, t.policy.Pauses = -1, []time.Duration{wait}
	_, kept, err := t.postpone(r, cause, true)
	if errors.Is(err, delivery.ErrIDTaken) {
		_, kept, _ = t.postpone(r.Apart(err), cause, true)
	}
	return kept
}

// holdLimit returns when the delivery must stop waiting. A run after [pipeline.ErrNackDue]
// keeps the limit of the previous run, because the message has stayed unacked.
func (t *turn) holdLimit(hold time.Duration) time.Time {
	d := t.record.Delivery
	if end := d.HoldUntil; !end.IsZero() {
		d.HoldUntil = time.Time{}
		return end
	}
	return time.Now().Add(hold)
}

// finish returns the result of a delivery. If the delivery is ending and a nack would discard a
// message that the broker should redeliver, finish stores the message, even if that breaks the order.
func (t *turn) finish(err error) error {
	d := t.record.Delivery
	if outcome, _ := d.Outcome(); err == nil && outcome != delivery.Failed {
		t.nacks.forget(t.record.Key)
	}
	if err == nil || d.Discards == nil || !d.Discards(err) || errors.Is(err, inbox.ErrPhantom) || !t.canQueue() {
		return err
	}
	select {
	case <-t.policy.Ending:
	case <-t.ctx.Done():
	default:
		return err // the pipeline holds the message
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), countTimeout)
	defer cancel()
	t.ctx = ctx
	t.entered.Restore(t.msg)
	if kept, _ := t.forceQueue(t.confirmed()); kept {
		return nil
	}
	return err
}

// defaultHold is the default for RetryPolicy.Hold. It is below the ack timeout of most brokers.
const defaultHold = 20 * time.Second

// pauses tracks the backoff of failed messages that remain unacked in the broker instead of moving
// to the retry queue. A long backoff can span several redeliveries. The state is in memory, so
// after a restart the messages are retried immediately.
type pauses struct {
	ends bounded.Map[inbox.Key, pauseEnd]
}

const maxBackoffs = 10_000

type pauseEnd struct {
	time.Time
	inPlace bool // the message cannot move to the retry queue
}

func (p *pauses) begin(key inbox.Key, wait time.Duration, inPlace bool) {
	p.ends.Set(plain(key), pauseEnd{time.Now().Add(wait), inPlace})
}

// left returns the remaining backoff of a message. inPlace is true if the message must wait
// unacked, because it cannot be moved to the retry queue.
func (p *pauses) left(key inbox.Key) (left time.Duration, inPlace bool) {
	end, found := p.ends.Get(plain(key))
	if !found {
		return 0, false
	}
	if left = time.Until(end.Time); left <= 0 {
		p.ends.CompareAndDelete(plain(key), end)
	}
	return max(0, left), end.inPlace
}

func (p *pauses) over(key inbox.Key) { p.ends.Delete(plain(key)) }

// plain reduces a key to the consumer and message ID, which are the same in every delivery.
func plain(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}

// held is the reason why a delivery stopped waiting for its backoff.
type held int

const (
	heldLong    held = iota // the hold ended early; the next delivery waits out the rest
	heldDue                 // the backoff has elapsed
	heldCrowded             // other deliveries are waiting for this delivery
)

// resume waits out the backoff that an earlier delivery started, and reports whether the handler
// may run.
func (t *turn) resume() bool {
	left, inPlace := t.pauses.left(t.record.Key)
	if inPlace {
		t.policy.Crowded = nil
	}
	return left <= 0 || t.hold(left) != heldLong
}

// hold waits for pause with the delivery unacked, and returns why the wait ended. It returns by
// t.holdUntil at the latest, so that the broker's ack timeout does not expire.
func (t *turn) hold(pause time.Duration) held {
	if step := testStep(t.ctx); step != nil {
		return t.holdInTest(step, pause)
	}
	timer := time.NewTimer(min(pause, time.Until(t.holdUntil)))
	defer timer.Stop()
	select {
	case <-timer.C:
		if time.Now().Before(t.holdUntil) {
			return heldDue
		}
	case <-t.ctx.Done():
	case <-t.policy.Ending:
	case <-t.policy.Crowded:
		return heldCrowded
	}
	return heldLong
}

// pause returns the policy's backoff. Under routertest, it has no jitter.
func (t *turn) pause(attempts int, cause error) time.Duration {
	p := t.policy
	wait := p.pause(attempts, cause)
	if wait <= 0 || testStep(t.ctx) == nil {
		return wait
	}
	if after := min(RetryAfter(cause), p.Longest); after > 0 {
		return after
	}
	return p.scheduled(attempts)
}

// reportScheduled tells routertest the exact backoff of a stored retry.
func (t *turn) reportScheduled(key inbox.Key, wait time.Duration) {
	if step := testStep(t.ctx); step != nil {
		step.Scheduled(key.Consumer, key.MessageID, wait)
	}
}

// holdInTest is [turn.hold] on the clock of routertest.
func (t *turn) holdInTest(step testhook.Step, pause time.Duration) held {
	if step.Hold(t.ctx, pause, t.policy.Ending) {
		t.pauses.over(t.record.Key) // the backoff has not ended in real time
		return heldDue
	}
	return heldLong
}
