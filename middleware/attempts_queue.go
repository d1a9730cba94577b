package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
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
	backlog := t.record.Details.OrderingKey != t.policy.OrderingKey
	defer func() { t.record.Details.OrderingKey = t.policy.OrderingKey }() // a failed message leaves the backlog
	if t.record.Details.OrderingKey == "" && !t.record.Delivery.KeepIdentical || !t.canQueue() {
		return false, false, nil
	}
	var lane delivery.Lane
	how := delivery.Queueing{KeepFirst: t.ordered || backlog || t.record.Delivery.KeepFirst, Blocked: &t.blocked, Lane: &lane}
	line := logOrderingLookupFailed
	implicit := t.ordered && t.policy.OrderingKey == t.record.Delivery.Hold.Key
	if implicit || t.policy.OrderingKey == "" { // the application has set no ordering key
		line = logDatabaseUnavailable
	}
	how.Refuse = implicit && t.record.Delivery.Hold.Unacked
	queue := t.queueBehind()
	for refused := true; refused && err == nil; {
		err = retryLookup(t.ctx, t.policy.Ending, func(err error) {
			line.Log(t.cfg.Logger, err, fields(t.record.Key))
		}, func() (err error) {
			kept, waits, err = queue(how)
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
	if kept && (implicit || backlog || lane.Merged) {
		t.delayAck()
	}
	if backlog && lane.Empty {
		t.record.Delivery.Hold.Backlog.SetPending(false)
	}
	if !t.ordered {
		t.blocked = nil // a failure does not delay the ack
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
	return t.postponer != nil && t.record.Key.Validate() == nil && delivery.UnreadableIn(t.ctx) == nil
}

// queueBehind returns the function with which behind calls queue. That function identifies the
// message only if it is blocked, or may already be stored under a changed ID.
func (t *turn) queueBehind() func(delivery.Queueing) (kept, waits bool, err error) {
	identified := sync.OnceValue(t.identified)
	mayBeStored := t.record.Delivery.KeepIdentical && t.ids.ChangesIDs(t.record.Key.Consumer)
	return func(how delivery.Queueing) (kept, waits bool, err error) {
		if how.Refuse {
			return t.queue(t.record, how)
		}
		if !mayBeStored {
			check := how
			check.Check = true
			if kept, waits, err = t.queue(t.record, check); !errors.Is(err, delivery.ErrBlocked) {
				return kept, waits, err
			}
		}
		return t.queue(identified(), how)
	}
}

// queue calls [Postponer.Behind] to store the message in the retry queue.
func (t *turn) queue(r identity.Record, how delivery.Queueing) (kept, waits bool, err error) {
	how.KeepIdentical = r.Delivery.KeepIdentical
	behind := func(with identity.Record) bool {
		r = with
		r.Details.Probed = r.Details.Probed || r.Delivery.Probed.Load()
		t.queuedID, r.Details.Queueing = r.Key.MessageID, how
		kept, waits, err = t.postponer.Behind(delivery.WithDetails(t.ctx, r.Details), r.Postponed())
		return errors.Is(err, delivery.ErrIDTaken)
	}
	first, mayProbe := r.WithOrigin(t.ctx, t.entered).Distinct(), t.canProbe && t.lastProbe == nil
	if mayProbe && first.Details.IDs == delivery.IDsStable && !first.Details.GeneratedID {
		first.Details.IDs = delivery.IDsUnknown // only a probe can show that a differing copy is the same message
	}
	taken := behind(first)
	if taken && mayProbe {
		taken = behind(t.probedRecord().WithOrigin(t.ctx, t.entered).Distinct())
	}
	if taken {
		behind(r.Apart(err))
	}
	if kept {
		r.Delivery.Report(delivery.Blocked, nil)
		// The Behind method looks for duplicates only under the consumer's current name. If the
		// message was processed under the consumer's former name, delete the copy that was just
		// stored. The caller may hold a slot of t.rescues, so the lookup must not take another.
		if r.Delivery.SeenFormerly != nil && t.lookUp(t.ctx, plain(r.Message())) {
			skip(t.msg, t.metrics, r.Key, nil, t.cfg.Logger)
			t.retire()
		}
	}
	return kept, waits, err
}

// retire deletes the copy of a processed message from the retry queue, so that it no longer blocks
// later messages with the same ordering key.
func (t *turn) retire() {
	key := t.record.Key
	key.MessageID = t.queuedID
	t.adjust("retire", func(ctx context.Context, _, _ string) error { return t.postponer.Retire(ctx, key) })
}

// postpone counts a failed delivery and stores the message in the retry queue. kept reports whether
// the message was stored; it is not if the policy has no backoff for this failure. If the write
// fails, the delivery waits out its backoff unacked, even if that delays other messages.
func (t *turn) postpone(r identity.Record, cause error, counted bool) (attempts int, kept bool, err error) {
	if t.postponer == nil {
		return 0, false, errors.ErrUnsupported
	}
	if t.policy.pause(1, cause) > 0 { // otherwise the failure is only counted
		r = r.Distinct()
	}
	ctx, cancel := t.storeContext(r)
	defer cancel()
	p := r.Postponed()
	p.Error, p.Counted = cause.Error(), counted
	attempts, wait, err := t.postponer.Postpone(ctx, p, func(attempts int) time.Duration { return t.pause(attempts, cause) })
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, inbox.ErrInFlight) && !errors.Is(err, delivery.ErrIDTaken) {
		t.logUnstored(err, r)
		t.policy.Crowded = nil
	}
	if err != nil || wait <= 0 {
		return attempts, false, err
	}
	t.rowID = r.Key.MessageID
	t.forgetOuterID(r)
	t.reportScheduled(r.Key, wait)
	t.logNextTry(r.Key, r.Topic, attempts, wait, cause)
	return attempts, true, nil
}

// setLane chooses the ordering key under which the message is stored before its handler runs. A
// message without a key joins its subscription's paused backlog, if there is one.
func (t *turn) setLane() {
	d, details := t.record.Delivery, &t.record.Details
	details.OrderingKey = t.policy.OrderingKey
	if backlog := d.Hold.Backlog; details.OrderingKey != "" {
		details.TopicKey = d.Hold.TopicKey
	} else if backlog.Ordered() && d.Stored == nil {
		if t.paused || d.Rescue {
			backlog.SetPending(true)
		}
		if backlog.Pending() {
			details.OrderingKey = rowformat.BacklogKey(t.record.Topic)
		}
	}
	if details.OrderingKey != "" {
		t.began = time.Now()
	}
}

// storePaused stores the message of a paused consumer in the retry queue. It returns nil if the
// delivery can be acked.
func (t *turn) storePaused() error {
	if !t.canQueue() {
		return delivery.ErrPaused
	}
	if t.rescue() {
		return nil
	}
	r := t.identified()
	ctx, firsts := inbox.WithFirsts(t.ctx)
	seen := t.seen(ctx, plain(r.Message())) // another message can still die and free the idempotency key
	if seen && t.lastProbe == nil {         // a wrong identity would lose the message
		r = t.probedRecord()
		seen = t.seen(ctx, plain(r.Message()))
	}
	switch {
	case seen && (t.lastProbe == nil || !t.lastProbe.Passed): // a middleware may still change the ID
		return delivery.ErrPaused
	case seen:
		skip(t.msg, t.metrics, r.Message(), firsts, t.cfg.Logger)
		return nil
	}
	if kept, _ := t.forceQueue(r); !kept {
		return delivery.ErrPaused
	}
	return nil
}

// seen reports whether key is known to be processed or accepted, under the consumer's current or
// former name.
func (t *turn) seen(ctx context.Context, key inbox.Key) bool {
	select {
	case t.rescues <- struct{}{}: // all prefetched messages get here at the same time
		defer func() { <-t.rescues }()
	case <-ctx.Done():
		return false
	}
	return t.lookUp(ctx, key)
}

func (t *turn) lookUp(ctx context.Context, key inbox.Key) bool {
	if t.seer != nil {
		if found, err := t.seer.Seen(ctx, key); found && err == nil {
			return true
		}
	}
	if formerly := t.record.Delivery.SeenFormerly; formerly != nil {
		found, err := formerly(ctx, key)
		return found && err == nil
	}
	return false
}

const maxRescues = 4

// rescue stores a message that is close to the broker's delivery limit in the retry queue, and
// reports whether the delivery can be acked. If the message cannot be stored, it is handled as
// usual. The application's middlewares do not run first, because they may be crashing the process.
func (t *turn) rescue() bool {
	if !t.record.Delivery.Rescue || !t.canQueue() {
		return false
	}
	kept, _ := t.forceQueue(t.record)
	return kept
}

// forceQueue stores the message in the retry queue without handling it. It logs a failed write.
func (t *turn) forceQueue(r identity.Record) (kept bool, err error) {
	select {
	case t.rescues <- struct{}{}:
		defer func() { <-t.rescues }()
	case <-t.ctx.Done():
		return false, t.ctx.Err()
	}
	kept, _, err = t.queue(r, delivery.Queueing{Force: true})
	if err != nil {
		t.logUnstored(err, t.record)
	}
	return kept, err
}

// delayAck delays the ack of a message that was just stored in the retry queue. It waits until the
// inbox has processed all messages with the same ordering key, for at most the subscription's
// AckDelay. This keeps the broker's backlog from moving into the database. Ending the wait early is
// safe, because the message is already stored.
func (t *turn) delayAck() {
	const minPoll, maxPoll = 5 * time.Millisecond, 250 * time.Millisecond
	end := t.began.Add(t.record.Delivery.Hold.AckDelay)
	for poll := minPoll; t.blocked != nil && time.Now().Before(end); poll = min(2*poll, maxPoll) {
		if !timeutil.Sleep(t.ctx, min(poll, time.Until(end)), t.policy.Ending, t.policy.Crowded) || !t.isBlocked(end) {
			return
		}
	}
}

func (t *turn) isBlocked(deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(t.ctx, deadline)
	defer cancel()
	return t.blocked(ctx)
}
