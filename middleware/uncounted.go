package middleware

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
)

// This file handles the failures that [Attempts] does not count.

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
