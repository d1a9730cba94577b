package middleware

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// failed counts a failure, and then schedules a retry or marks the message as dead. It returns nil
// if the delivery can be acked.
func (t *turn) failed(cause error, begun bool) error {
	r := t.withOrigin(t.record.confirmed())
	if r.delivery.Stored == nil && r.key.IdempotencyKey != "" {
		r.details.RecomputeKey = t.reproducible(r)
	}
	if unusable(cause) || !validID(r.key.MessageID) {
		return t.markInvalidDead(r, cause)
	}
	if r.key.Validate() != nil {
		return cause
	}
	if r.innerID == "" && !r.delivery.FailedInside() && t.isDuplicate(r) {
		return nil
	}
	if RetryAfter(cause) > 0 {
		r.details.Grace = t.grace
	}
	n, kept, err := t.count(r, cause, begun)
	switch {
	case errors.Is(err, inbox.ErrInFlight):
		// Another delivery has taken over the message's lease, and will record its own outcome.
		return errors.Join(cause, err)
	case err != nil:
		t.logUncounted(err, "count", r.key)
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
func (t *turn) isDuplicate(r record) bool {
	key := r.key
	if key.Claim == nil && !r.details.KeyConfirmed {
		key.Tenant, key.IdempotencyKey = "", ""
	}
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	ctx, firsts := inbox.WithFirsts(ctx)
	seen := false
	if t.seer != nil {
		found, err := t.seer.Seen(ctx, key)
		seen = found && err == nil
	}
	if !seen && r.delivery.SeenFormerly != nil {
		found, err := r.delivery.SeenFormerly(ctx, key)
		seen = found && err == nil
	}
	if seen {
		skip(t.msg, t.metrics, key, firsts, t.cfg.Logger)
	}
	return seen
}

// count records a failed delivery and returns the number of failures so far. If the policy uses the
// retry queue, count also tries to store the message there; kept reports whether it did.
func (t *turn) count(r record, cause error, counted bool) (n int, kept bool, err error) {
	// The broker can redeliver a message before its backoff has elapsed: an unacked message can
	// move to another process, and an ack can arrive too late. Setting Earliest keeps the failure
	// of such a redelivery from counting as an attempt.
	scheduled := len(t.policy.Pauses) > 0 && !counted && RetryAfter(cause) == 0
	if scheduled && errors.Is(cause, delivery.ErrAckDeadline) {
		r.details.Earliest = t.policy.earliest
	}
	if t.policy.Aside {
		if n, kept, err = t.postpone(r, cause, counted); err == nil || errors.Is(err, inbox.ErrInFlight) {
			return n, kept, err
		}
	}
	if scheduled && t.policy.Crowded == nil {
		r.details.Earliest = t.policy.earliest
	}
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	n, err = t.store.Fail(ctx, r.failure(cause, counted))
	return n, false, err
}

// backOff keeps a failed delivery unacked until its retry is due or RetryPolicy.Hold is reached. If
// the wait delays other messages (see RetryPolicy.Crowded), backOff moves the message to the retry
// queue, so that the delivery can be acked.
func (t *turn) backOff(r record, n int, cause error) error {
	wait, key := t.pause(n, cause), t.record.key
	if wait <= 0 {
		return cause
	}
	t.logNextTry(r.key, r.topic, n, wait, cause)
	t.pauses.begin(key, wait, t.policy.Crowded == nil)
	result := t.hold(wait)
	if result == heldCrowded {
		r.details.Grace = 0 // count has already applied the grace period
		if _, kept, _ := t.postpone(r, cause, true); kept {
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

// markInvalidDead stores a message as dead because it cannot be decoded, or its ID or idempotency
// key is invalid. Retrying such a message cannot succeed.
func (t *turn) markInvalidDead(r record, cause error) error {
	if r.delivery.Stored == nil && delivery.UnreadableIn(t.ctx) != nil {
		// An undecodable message has no known ID. Clear the key, so that an ID is generated below.
		r.key, r.details.UUID = inbox.Key{Consumer: r.key.Consumer}, ""
	}
	if !validID(r.key.MessageID) {
		if !unusable(cause) {
			cause = errors.Join(cause, r.key.Validate())
		}
		r = r.withGeneratedID()
	}
	return t.markDead(r, 1, cause, logDeadInvalid)
}

// markDead stores the message as dead. If that write fails, the delivery is nacked, and the
// redelivery waits for a backoff before it runs the handler.
func (t *turn) markDead(r record, attempts int, cause error, line logline.Error) error {
	r = r.distinct()
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	err := t.store.Bury(ctx, r.dead(cause, attempts))
	switch {
	case errors.Is(err, delivery.ErrDuplicate) && r.innerID == "":
		skip(t.msg, t.metrics, r.key, nil, t.cfg.Logger)
		t.adjust("forget", t.store.Forget)
		return nil
	case err == nil:
		t.forgetOuterID(r)
		r.delivery.Report(delivery.Failed, cause)
		t.metrics.Dead.Add(ctx, 1, r.key.Consumer)
		line.Log(t.cfg.Logger, cause, fields(r.key).Add(watermill.LogFields{"topic": r.topic, "attempts": attempts}))
		return nil
	case !errors.Is(err, inbox.ErrInFlight):
		t.logUnstored(err, r)
		t.pauses.begin(t.record.key, t.policy.unstoredPause(attempts), true)
	}
	return errors.Join(cause, err)
}

// forgetOuterID resets the failure count that was recorded under the ID with which the message was
// delivered. It does so only if the message has been stored under a different ID, for example
// because a middleware changed the ID.
func (t *turn) forgetOuterID(stored record) {
	if id := t.record.key.MessageID; id != stored.key.MessageID && validID(id) {
		t.adjust("forget", t.store.Forget)
	}
}

func (t *turn) logUnstored(err error, r record) {
	logFailedMessageNotStored.Log(t.cfg.Logger, err,
		fields(r.key).Add(watermill.LogFields{"topic": r.topic, "bytes": len(r.delivery.Original.Payload)}))
}
