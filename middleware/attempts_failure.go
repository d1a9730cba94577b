package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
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

// markInvalidDead stores a message as dead because it cannot be decoded, or its ID or idempotency
// key is invalid. Retrying such a message cannot succeed.
func (t *turn) markInvalidDead(r identity.Record, cause error) (err error) {
	if r.Delivery.Stored == nil && delivery.UnreadableIn(t.ctx) != nil {
		// An undecodable message has no known ID. Clear the key, so that an ID is generated below.
		r.Key, r.Details.UUID = inbox.Key{Consumer: r.Key.Consumer}, ""
	}
	if !identity.ValidID(r.Key.MessageID) {
		if !unusable(cause) {
			cause = errors.Join(cause, r.Key.Validate())
		}
		random := r.Key.MessageID == ""
		r = r.WithGeneratedID()
		r.Details.Invalid = inbox.Clean(cause.Error(), shortErrorLength)
		if random {
			// If the dead hook fails and the message stays in the broker, the next attempt gets
			// another ID. Do not leave a failure count under this ID.
			defer func() {
				if err != nil && t.cfg.OnDead != nil {
					t.adjust("forget", func(ctx context.Context, consumer, _ string) error {
						return t.store.Forget(ctx, consumer, r.Key.MessageID)
					})
				}
			}()
		}
	}
	return t.bury(r, 1, false, cause, logDeadInvalid)
}

// markDead calls bury for a message whose failed delivery is already counted.
func (t *turn) markDead(r identity.Record, attempts int, cause error, line logline.Error) error {
	return t.bury(r, attempts, true, cause, line)
}

// bury stores the message as dead and runs the dead hook. If that write fails, the delivery is
// nacked, and the redelivery waits for a backoff before it runs the handler. If the hook fails, see
// [turn.retryDeadHook].
func (t *turn) bury(failed identity.Record, attempts int, counted bool, cause error, line logline.Error) error {
	r := failed.ForDeadHook()
	t.attempt.start(attempts) // the hook cannot read the count, which Bury deletes
	ctx, cancel := t.storeContext(r)
	defer cancel()
	err := t.store.Bury(t.withDeadHook(ctx), r.Dead(cause, attempts))
	var hookErr delivery.DeadHookError
	if errors.As(err, &hookErr) && hookErr.Committed {
		logDeadHookCommittedAndFailed.Log(t.cfg.Logger, err, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))
		err = nil
	}
	switch {
	case errors.Is(err, delivery.ErrIDTaken):
		return t.bury(failed.Apart(err), attempts, false, cause, line)
	case errors.As(err, &hookErr):
		return t.retryDeadHook(failed, attempts, counted, cause, hookErr)
	case errors.Is(err, delivery.ErrDuplicate) && !r.Ambiguous():
		skip(t.msg, t.metrics, r.Key, nil, t.cfg.Logger)
		t.adjust("forget", t.store.Forget)
		return nil
	case err == nil:
		t.rowID = r.Key.MessageID
		t.forgetOuterID(r)
		r.Delivery.Report(delivery.Failed, cause)
		t.reportDead(r, attempts, cause, line)
		return nil
	case !errors.Is(err, inbox.ErrInFlight):
		t.logUnstored(err, r)
		t.pauses.begin(t.record.Key, t.policy.unstoredPause(attempts), true)
	}
	return errors.Join(cause, err)
}

func (t *turn) reportDead(r identity.Record, attempts int, cause error, line logline.Error) {
	t.metrics.Dead.Add(context.WithoutCancel(t.ctx), 1, r.Key.Consumer)
	if t.cfg.OnDead != nil {
		line.Remedy += " OnDead is set, so check its compensation before a replay."
	}
	line.Log(t.cfg.Logger, cause, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic, "attempts": attempts}))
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
