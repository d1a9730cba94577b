package middleware

import (
	"context"
	"errors"
	"fmt"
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
	// Postpone counts a failed delivery and stores the message for a delayed retry. backoff returns
	// the backoff for a given number of failed deliveries. If backoff returns 0, the failure is only
	// counted.
	//
	// Postpone returns [errors.ErrUnsupported] if the store cannot store messages.
	Postpone(ctx context.Context, p inbox.Postponed, backoff func(attempts int) time.Duration) (attempts int, wait time.Duration, err error)
	// Behind stores a message for later delivery if the inbox holds an earlier, unprocessed message
	// with the same ordering key. The results tell the caller what to do:
	//
	//   - kept: the message is stored, so ack the delivery.
	//   - hasCopy, but not kept: handle the message now, and call Retire if that succeeds. The retry
	//     queue has a copy of this message, which blocks later messages with its ordering key.
	//   - neither: handle the message now.
	Behind(ctx context.Context, p inbox.Postponed) (kept, hasCopy bool, err error)
	// Retire deletes a message's copy from the retry queue, after a redelivery from the broker has
	// processed the message.
	Retire(ctx context.Context, key inbox.Key) error
}

// queueIfBlocked stores the message for later delivery if the inbox holds an earlier, unprocessed message
// with the same ordering key. See [Postponer.Behind] for the results.
func (e *executor) queueIfBlocked() (kept, hasCopy bool, err error) {
	backlog := e.record.Details.OrderingKey != e.policy.OrderingKey
	defer func() { e.record.Details.OrderingKey = e.policy.OrderingKey }() // a failed message leaves the backlog
	if e.record.Details.OrderingKey == "" && !e.record.Delivery.KeepIdentical || !e.canQueue() {
		return false, false, nil
	}
	unblocked, summarize := e.consultSummary()
	if unblocked {
		return false, false, nil
	}
	var lane delivery.Lane
	how := delivery.Queueing{KeepFirst: e.ordered || backlog || e.record.Delivery.KeepFirst, Blocked: &e.blocked, Lane: &lane, Summarize: summarize}
	line := logOrderingLookupFailed
	implicit := e.ordered && e.policy.OrderingKey == e.record.Delivery.Hold.Key
	if implicit || e.policy.OrderingKey == "" { // the application has set no ordering key
		line = logDatabaseUnavailable
	}
	how.Refuse = (implicit || e.record.Details.RecordKeys.Record != "") && e.record.Delivery.Hold.Unacked
	queue := e.identifyingQueue()
	for refused := true; refused && err == nil; {
		err = retryLookup(e.ctx, e.policy.Ending, func(err error) {
			line.Log(e.cfg.Logger, err, fields(e.record.Key))
		}, func() (err error) {
			kept, hasCopy, err = queue(how)
			how.Summarize = nil
			if refused = errors.Is(err, delivery.ErrBlocked); refused {
				return nil
			}
			return err
		})
		if refused && err == nil {
			switch e.hold(blockedPoll) {
			case holdInterrupted:
				err = errBlocked
			case holdCrowded:
				how.Refuse = false
			case holdElapsed:
			}
		}
	}
	if kept && (implicit || backlog || lane.Merged) {
		e.delayAck()
	}
	if backlog && lane.Empty {
		e.record.Delivery.Hold.Backlog.SetPending(false)
	}
	if !e.ordered {
		e.blocked = nil // a failure does not delay the ack
	}
	return kept, hasCopy, err
}

// consultSummary reports whether the message needs no lookup. Otherwise it can return a value for
// [delivery.Queueing.Summarize].
func (e *executor) consultSummary() (unblocked bool, summarize func(delivery.Summary)) {
	d, details := e.record.Delivery, &e.record.Details
	if d.Hold.Arrived.IsZero() || e.ordered {
		return false, nil
	}
	now, id := time.Now(), ""
	if summarize = e.summaries.Begin(d.Hold.Arrived, now); summarize != nil {
		return false, summarize
	}
	if d.KeepIdentical {
		id = e.record.Key.MessageID
	}
	return e.summaries.RulesOut(d.Hold.Arrived, now, id, details.OrderingKey, details.RecordKeys.Partition), nil
}

// blockedPoll is how often a delivery that waits unacked checks whether the earlier messages with
// its ordering key have been processed.
const blockedPoll = 250 * time.Millisecond

// errBlocked causes the nack of a message that has stayed unacked for as long as allowed, while
// waiting for an earlier message with its ordering key. It applies only to subscriptions that do
// not move waiting messages to the retry queue.
var errBlocked = fmt.Errorf("%w: %w", inbox.ErrInterrupted, delivery.ErrBlocked)

// canQueue reports whether the message can be stored in the retry queue before its handler runs.
func (e *executor) canQueue() bool {
	return e.retryQueue != nil && e.record.Key.Validate() == nil && delivery.UnreadableIn(e.ctx) == nil
}

// identifyingQueue returns the function with which queueIfBlocked calls queue. That function identifies the
// message only if it is blocked, or may already be stored under a changed ID.
func (e *executor) identifyingQueue() func(delivery.Queueing) (kept, hasCopy bool, err error) {
	var identified *identity.Record // most messages do not need it
	// A whole backlog may repeat, so SkipStored checks it without probes.
	mayBeStored := e.record.Delivery.KeepIdentical && e.ids.ChangesIDs(e.record.Key.Consumer) && !delivery.ReceiptIn(e.ctx).MayRepeat
	return func(how delivery.Queueing) (kept, hasCopy bool, err error) {
		if how.Refuse {
			return e.queue(e.record, how)
		}
		if !mayBeStored {
			check := how
			check.Check = true
			if kept, hasCopy, err = e.queue(e.record, check); !errors.Is(err, delivery.ErrBlocked) {
				return kept, hasCopy, err
			}
		}
		if identified == nil {
			r := e.identified()
			identified = &r
		}
		return e.queue(*identified, how)
	}
}

// queue calls [Postponer.Behind] to store the message in the retry queue.
func (e *executor) queue(r identity.Record, how delivery.Queueing) (kept, hasCopy bool, err error) {
	how.OnlyAhead = !r.Delivery.KeepIdentical && r.Delivery.Hold.Partitioned
	how.KeepIdentical = r.Delivery.KeepIdentical || how.OnlyAhead
	tryStore := func(with identity.Record) bool {
		r = with
		r.Details.Probed = r.Details.Probed || r.Delivery.Probed.Load()
		e.queuedID, r.Details.Queueing = r.Key.MessageID, how
		kept, hasCopy, err = e.retryQueue.Behind(delivery.WithStoreOptions(e.ctx, r.Details), r.Postponed())
		return errors.Is(err, delivery.ErrIDTaken)
	}
	first, mayProbe := r.WithOrigin(e.ctx, e.entered).Distinct(), e.canProbe && e.lastProbe == nil
	if mayProbe && first.Details.IDs == delivery.IDsStable && !first.Details.GeneratedID {
		first.Details.IDs = delivery.IDsUnknown // only a probe can show that a differing copy is the same message
	}
	taken := tryStore(first)
	if taken && mayProbe {
		taken = tryStore(e.probedRecord().WithOrigin(e.ctx, e.entered).Distinct())
	}
	if taken {
		tryStore(r.Apart(err))
	}
	if kept {
		r.Delivery.Report(delivery.Blocked, nil)
		// The Behind method looks for duplicates only under the consumer's current name. If the
		// message was processed under the consumer's former name, delete the copy that was just
		// stored. The caller may hold a slot of e.rescues, so the lookup must not take another.
		if r.Delivery.SeenFormerly != nil && e.lookUp(e.ctx, messageKey(r.Message())) {
			skip(e.msg, e.metrics, r.Key, nil, e.cfg.Logger)
			e.retire()
		}
	}
	return kept, hasCopy, err
}

// retire deletes the copy of a processed message from the retry queue, so that it no longer blocks
// later messages with the same ordering key.
func (e *executor) retire() {
	key := e.record.Key
	key.MessageID = e.queuedID
	e.adjust("retire", func(ctx context.Context, _, _ string) error { return e.retryQueue.Retire(ctx, key) })
}

// postpone counts a failed delivery and stores the message in the retry queue. kept reports whether
// the message was stored; it is not if the policy has no backoff for this failure. If the write
// fails, the delivery waits out its backoff unacked, even if that delays other messages.
func (e *executor) postpone(r identity.Record, cause error, counted bool) (attempts int, kept bool, err error) {
	if e.retryQueue == nil {
		return 0, false, errors.ErrUnsupported
	}
	if e.policy.backoff(1, cause) > 0 { // otherwise the failure is only counted
		r = r.Distinct()
	}
	ctx, cancel := e.storeContext(r)
	defer cancel()
	p := r.Postponed()
	p.Error, p.Counted = cause.Error(), counted
	attempts, wait, err := e.retryQueue.Postpone(ctx, p, func(attempts int) time.Duration { return e.backoff(attempts, cause) })
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, inbox.ErrInFlight) && !errors.Is(err, delivery.ErrIDTaken) {
		e.logUnstored(err, r)
		e.policy.Crowded = nil
	}
	if err != nil || wait <= 0 {
		return attempts, false, err
	}
	e.rowID = r.Key.MessageID
	e.forgetOuterID(r)
	e.reportScheduled(r.Key, wait)
	e.logNextTry(r.Key, r.Topic, attempts, wait, cause)
	return attempts, true, nil
}

// setOrderingKey chooses the ordering key under which the message is stored before its handler runs. A
// message without a key joins its subscription's paused backlog, if there is one.
func (e *executor) setOrderingKey() {
	d, details := e.record.Delivery, &e.record.Details
	details.OrderingKey = e.policy.OrderingKey
	if backlog := d.Hold.Backlog; details.OrderingKey != "" {
		details.TopicKey, details.RecordKeys = d.Hold.TopicKey, d.Hold.RecordKeys
	} else if backlog.Ordered() && d.Stored == nil {
		if e.paused || d.Rescue {
			backlog.SetPending(true)
		}
		if backlog.Pending() {
			details.OrderingKey = rowformat.BacklogKey(e.record.Topic)
		}
	}
	if details.OrderingKey != "" {
		e.began = time.Now()
	}
}

// storePaused stores the message of a paused consumer in the retry queue. It returns nil if the
// delivery can be acked.
func (e *executor) storePaused() error {
	if !e.canQueue() {
		return delivery.ErrPaused
	}
	if e.rescue() {
		return nil
	}
	r := e.identified()
	ctx, firsts := inbox.WithFirsts(e.ctx)
	seen := e.seen(ctx, messageKey(r.Message())) // another message can still die and free the idempotency key
	if seen && e.lastProbe == nil {              // a wrong identity would lose the message
		r = e.probedRecord()
		seen = e.seen(ctx, messageKey(r.Message()))
	}
	switch {
	case seen && (e.lastProbe == nil || !e.lastProbe.Passed): // a middleware may still change the ID
		return delivery.ErrPaused
	case seen:
		skip(e.msg, e.metrics, r.Message(), firsts, e.cfg.Logger)
		return nil
	}
	if kept, _ := e.forceQueue(r); !kept {
		return delivery.ErrPaused
	}
	return nil
}

// seen reports whether key is known to be processed or accepted, under the consumer's current or
// former name.
func (e *executor) seen(ctx context.Context, key inbox.Key) bool {
	select {
	case e.rescues <- struct{}{}: // all prefetched messages get here at the same time
		defer func() { <-e.rescues }()
	case <-ctx.Done():
		return false
	}
	return e.lookUp(ctx, key)
}

func (e *executor) lookUp(ctx context.Context, key inbox.Key) bool {
	if e.duplicates != nil {
		if found, err := e.duplicates.Seen(ctx, key); found && err == nil {
			return true
		}
	}
	if formerly := e.record.Delivery.SeenFormerly; formerly != nil {
		found, err := formerly(ctx, key)
		return found && err == nil
	}
	return false
}

const maxRescues = 4

// rescue stores a message that is close to the broker's delivery limit in the retry queue, and
// reports whether the delivery can be acked. If the message cannot be stored, it is handled as
// usual. The application's middlewares do not run first, because they may be crashing the process.
func (e *executor) rescue() bool {
	if !e.record.Delivery.Rescue || !e.canQueue() {
		return false
	}
	kept, _ := e.forceQueue(e.record)
	return kept
}

// forceQueue stores the message in the retry queue without handling it. It logs a failed write.
func (e *executor) forceQueue(r identity.Record) (kept bool, err error) {
	select {
	case e.rescues <- struct{}{}:
		defer func() { <-e.rescues }()
	case <-e.ctx.Done():
		return false, e.ctx.Err()
	}
	kept, _, err = e.queue(r, delivery.Queueing{Force: true})
	if err != nil {
		e.logUnstored(err, e.record)
	}
	return kept, err
}

// delayAck delays the ack of a message that was just stored in the retry queue. It waits until the
// inbox has processed all messages with the same ordering key, for at most the subscription's
// AckDelay. This keeps the broker's backlog from moving into the database. Ending the wait early is
// safe, because the message is already stored.
func (e *executor) delayAck() {
	const minPoll, maxPoll = 5 * time.Millisecond, 250 * time.Millisecond
	crowded := e.policy.Crowded
	if slot := e.slot(); e.blocked != nil && slot != nil {
		if !slot.Stall() {
			return // one waiting message is enough
		}
		crowded = nil
	}
	end := e.began.Add(e.record.Delivery.Hold.AckDelay)
	for poll := minPoll; e.blocked != nil && time.Now().Before(end); poll = min(2*poll, maxPoll) {
		if !timeutil.Sleep(e.ctx, min(poll, time.Until(end)), e.policy.Ending, crowded) || !e.isBlocked(end) {
			return
		}
	}
}

func (e *executor) isBlocked(deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(e.ctx, deadline)
	defer cancel()
	return e.blocked(ctx)
}
