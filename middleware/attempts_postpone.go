package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Postponer is a retry queue: it stores failed messages until their delayed retry is due. It is an
// optional extension of [FailureStore]. The stores of package inboxstore implement it.
type Postponer interface {
	// Postpone counts a failed delivery and stores the message for a delayed retry. pause returns
	// the backoff for a given number of failed deliveries. If pause returns 0, the failure is only
	// counted.
	//
	// Postpone returns [errors.ErrUnsupported] if the store cannot store messages.
	Postpone(ctx context.Context, p inbox.Postponed, pause func(attempts int) time.Duration) (attempts int, wait time.Duration, err error)
	// Behind stores a message for later delivery if the inbox holds an earlier, unprocessed message
	// with the same ordering key. The results tell the caller what to do:
	//
	//   - kept: the message is stored, so ack the delivery.
	//   - waits, but not kept: handle the message now, and call Retire if that succeeds. The retry
	//     queue has a copy of this message, which blocks later messages with its ordering key.
	//   - neither: handle the message now.
	Behind(ctx context.Context, p inbox.Postponed) (kept, waits bool, err error)
	// Retire deletes a message's copy from the retry queue, after a redelivery from the broker has
	// processed the message.
	Retire(ctx context.Context, key inbox.Key) error
}

// behind stores the message for later delivery if the inbox holds an earlier, unprocessed message
// with the same ordering key. See [Postponer.Behind] for the results.
func (t *turn) behind() (kept, waits bool, err error) {
	overdue := t.record.delivery.Stored == nil && t.overdue.has(t.record.key.MessageID)
	if t.policy.OrderingKey == "" && !overdue && !t.record.delivery.KeepIdentical || !t.canQueue() {
		return false, false, nil
	}
	how, line := delivery.Queueing{KeepFirst: t.ordered, KeepStored: overdue}, logOrderingLookupFailed
	if t.ordered {
		how.Blocked = &t.blocked
	}
	implicit := t.ordered && t.policy.OrderingKey == t.record.delivery.Hold.Key
	if implicit || t.policy.OrderingKey == "" { // the application has set no ordering key
		line = logDatabaseUnavailable
	}
	how.Refuse = implicit && t.record.delivery.Hold.Unacked
	for refused := true; refused && err == nil; {
		err = retryLookup(t.ctx, t.policy.Ending, func(err error) {
			line.Log(t.cfg.Logger, err, fields(t.record.key))
		}, func() (err error) {
			kept, waits, err = t.queue(how)
			if refused = errors.Is(err, delivery.ErrBlocked); refused {
				return nil
			}
			return err
		})
		if refused && err == nil {
			switch t.hold(blockedPoll) {
			case heldLong:
				err = errBlocked
			case heldCrowded:
				how.Refuse = false
			case heldDue:
			}
		}
	}
	if overdue {
		t.overdue.note(t.record.key.MessageID, false)
	} else if kept && implicit {
		t.delayAck()
	}
	return kept, waits, err
}

// blockedPoll is how often a delivery that waits unacked checks whether the earlier messages with
// its ordering key have been processed.
const blockedPoll = 250 * time.Millisecond

// errBlocked causes the nack of a message that has stayed unacked for as long as allowed, while
// waiting for an earlier message with its ordering key. It applies only to subscriptions that do
// not move waiting messages to the retry queue.
var errBlocked = fmt.Errorf("%w: %w", inbox.ErrInterrupted, delivery.ErrBlocked)

// canQueue reports whether the message can be stored in the retry queue before its handler runs.
func (t *turn) canQueue() bool {
	return t.postponer != nil && t.record.key.Validate() == nil && delivery.UnreadableIn(t.ctx) == nil
}

// queue calls [Postponer.Behind] to store the message in the retry queue.
//
// Different messages can arrive with the same ID and get unique IDs from the application's
// middlewares, which have not run yet. So if the inbox already stores different content under this
// ID, queue adds a digest of the content to the ID and tries again.
func (t *turn) queue(how delivery.Queueing) (kept, waits bool, err error) {
	r := t.withOrigin(t.record).distinct()
	behind := func() {
		t.queuedID, r.details.Queueing = r.key.MessageID, how
		kept, waits, err = t.postponer.Behind(delivery.WithDetails(t.ctx, r.details), r.postponed())
	}
	how.SharedID, how.KeepIdentical = !r.details.GeneratedID, r.delivery.KeepIdentical
	if behind(); errors.Is(err, delivery.ErrIDTaken) {
		r.innerID, how.SharedID = r.contentDigest(), false
		r = r.distinct()
		behind()
	}
	if kept {
		r.delivery.Report(delivery.Blocked, nil)
		// The Behind method looks for duplicates only under the consumer's current name. If the
		// message was processed under the consumer's former name, delete the copy that was just
		// stored.
		if r.delivery.SeenFormerly != nil && t.isDuplicate(r) {
			t.retire()
		}
	}
	return kept, waits, err
}

// retire deletes the copy of a processed message from the retry queue, so that it no longer blocks
// later messages with the same ordering key.
func (t *turn) retire() {
	key := t.record.key
	key.MessageID = t.queuedID
	t.adjust("retire", func(ctx context.Context, _, _ string) error { return t.postponer.Retire(ctx, key) })
}

// postpone counts a failed delivery and stores the message in the retry queue. kept reports whether
// the message was stored; it is not if the policy has no backoff for this failure. If the write
// fails, the delivery waits out its backoff unacked, even if that delays other messages.
func (t *turn) postpone(r record, cause error, counted bool) (attempts int, kept bool, err error) {
	if t.postponer == nil {
		return 0, false, errors.ErrUnsupported
	}
	if t.policy.pause(1, cause) > 0 { // otherwise the failure is only counted
		r = r.distinct()
	}
	ctx, cancel := r.storeContext(t.ctx)
	defer cancel()
	p := r.postponed()
	p.Error, p.Counted = cause.Error(), counted
	attempts, wait, err := t.postponer.Postpone(ctx, p, func(attempts int) time.Duration { return t.pause(attempts, cause) })
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, inbox.ErrInFlight) {
		t.logUnstored(err, r)
		t.policy.Crowded = nil
	}
	if err != nil || wait <= 0 {
		return attempts, false, err
	}
	t.forgetOuterID(r)
	t.reportScheduled(r.key, wait)
	t.logNextTry(r.key, r.topic, attempts, wait, cause)
	return attempts, true, nil
}
