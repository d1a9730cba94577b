package middleware

import (
	"context"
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
	if stored := r.distinct(); stored.key.MessageID != r.key.MessageID && t.isDuplicate(stored) {
		return nil // the message was canceled or erased under its generated ID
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
	if t.policy.Aside {
		if n, kept, err = t.postpone(t.excuseEarly(r, cause, counted, false), cause, counted); err == nil || errors.Is(err, inbox.ErrInFlight) {
			return n, kept, err
		}
	}
	n, err = t.fail(t.excuseEarly(r, cause, counted, t.policy.Crowded == nil), cause, counted)
	return n, false, err
}

// excuseEarly keeps a failure from counting as an attempt if the broker has redelivered the message
// before its backoff elapsed. That can happen if the message stays unacked during the backoff,
// because it can move to another process, or if its ack arrives too late.
func (t *turn) excuseEarly(r record, cause error, counted, unacked bool) record {
	scheduled := len(t.policy.Pauses) > 0 && !counted && RetryAfter(cause) == 0
	if scheduled && (unacked || errors.Is(cause, delivery.ErrAckDeadline)) {
		r.details.Earliest = t.policy.earliest
	}
	return r
}

// fail records a failed delivery without storing the message, and returns the number of failures.
func (t *turn) fail(r record, cause error, counted bool) (int, error) {
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	return t.store.Fail(ctx, r.failure(cause, counted))
}

// backOff keeps a failed delivery unacked until its retry is due or RetryPolicy.Hold is reached. If
// the wait delays other messages (see RetryPolicy.Crowded), backOff moves the message to the retry
// queue, so that the delivery can be acked.
func (t *turn) backOff(r record, n int, cause error) error {
	wait, key := t.pause(n, cause), t.record.key
	t.unacked.set(key, n)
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
func (t *turn) markInvalidDead(r record, cause error) (err error) {
	if r.delivery.Stored == nil && delivery.UnreadableIn(t.ctx) != nil {
		// An undecodable message has no known ID. Clear the key, so that an ID is generated below.
		r.key, r.details.UUID = inbox.Key{Consumer: r.key.Consumer}, ""
	}
	if !validID(r.key.MessageID) {
		if !unusable(cause) {
			cause = errors.Join(cause, r.key.Validate())
		}
		random := r.key.MessageID == ""
		r = r.withGeneratedID()
		r.details.Invalid = inbox.Clean(cause.Error(), shortErrorLength)
		if random {
			// If the dead hook fails and the message stays in the broker, the next attempt gets
			// another ID. Do not leave a failure count under this ID.
			defer func() {
				if err != nil && t.cfg.OnDead != nil {
					t.adjust("forget", func(ctx context.Context, consumer, _ string) error {
						return t.store.Forget(ctx, consumer, r.key.MessageID)
					})
				}
			}()
		}
	}
	return t.bury(r, 1, false, cause, logDeadInvalid)
}

// markDead calls bury for a message whose failed delivery is already counted.
func (t *turn) markDead(r record, attempts int, cause error, line logline.Error) error {
	return t.bury(r, attempts, true, cause, line)
}

// bury stores the message as dead and runs the dead hook. If that write fails, the delivery is
// nacked, and the redelivery waits for a backoff before it runs the handler. If the hook fails, see
// [turn.retryDeadHook].
func (t *turn) bury(failed record, attempts int, counted bool, cause error, line logline.Error) error {
	r := failed.distinct()
	t.attempt.start(attempts) // the hook cannot read the count, which Bury deletes
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	err := t.store.Bury(t.withDeadHook(ctx), r.dead(cause, attempts))
	var hookErr delivery.DeadHookError
	if errors.As(err, &hookErr) && hookErr.Committed {
		logDeadHookCommittedAndFailed.Log(t.cfg.Logger, err, fields(r.key).Add(watermill.LogFields{"topic": r.topic}))
		err = nil
	}
	switch {
	case errors.As(err, &hookErr):
		return t.retryDeadHook(failed, attempts, counted, cause, hookErr)
	case errors.Is(err, delivery.ErrDuplicate) && r.innerID == "":
		skip(t.msg, t.metrics, r.key, nil, t.cfg.Logger)
		t.adjust("forget", t.store.Forget)
		return nil
	case err == nil:
		t.forgetOuterID(r)
		r.delivery.Report(delivery.Failed, cause)
		t.metrics.Dead.Add(ctx, 1, r.key.Consumer)
		if t.cfg.OnDead != nil {
			line.Remedy += " OnDead is set, so check its compensation before a replay."
		}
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
