package attempts

import (
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// This file has the steps of an [executor] after a failure. The after* methods collect the facts in a [failedDelivery].
// resolveFailure has the writer decide and store the outcome, and applyDisposition then acks, nacks or holds the
// delivery.
//
// These methods return the error of the delivery. nil acks it. An error leads to a nack, unless
// [executor.holdUntilRetry] has asked to run the handler again without a redelivery.
//
// An advance count is the failure that CountBeforeStart records before the handler runs. To hold a delivery is to keep
// it unacked during its backoff.

// newFailure returns the facts about a failed delivery that are known before any query.
func (e *executor) newFailure(kind failureKind, cause error, hasAdvanceCount bool) failedDelivery {
	f := failedDelivery{
		kind:            kind,
		cause:           cause,
		alreadyCounted:  hasAdvanceCount,
		attempts:        1,
		mustStayUnacked: e.holder.delaysOthers == nil,
		runDoubt:        e.record.Delivery.Verdict().Doubt,
	}
	if hasAdvanceCount {
		f.advanceCount = e.advanceCount
	}

	switch stored := e.record.Delivery.Stored; {
	case stored == nil:
		f.source = fromBroker
	case stored.Key.Claim != nil: // a row of the retry queue has no Claim in its key
		f.source = fromAccept
	default:
		f.source = fromRetryQueue
	}

	return f
}

// noAdvanceCount tells [executor.newFailure] that the failure was not counted before the run.
const noAdvanceCount = false

// afterError returns the result of a delivery for which the following stages have returned cause.
func (e *executor) afterError(cause error, hasAdvanceCount bool) error {
	e.record.Delivery.Conclude(delivery.Failed, cause)

	// Storing the message outdates the cached summary of the stored messages. [executor.finishDelivery] discards that
	// summary if the delivery's outcome is a failure. A run that is still going after the delivery has failed can
	// overwrite that outcome, so the summary is also discarded here.
	defer e.summaries.Invalidate()

	if done, err := e.buryIfFailedAfterCommit(cause); done {
		return err
	}

	// A closing AMQP channel yields only a few empty messages. If they keep arriving, a producer has sent one, and that
	// message becomes dead because it has no ID.
	isEmpty := errors.Is(cause, inbox.ErrPhantom) && inboxkey.IsSpurious(e.msg, e.record.Key)
	if isEmpty && e.emptyMessages.CountAndCheckReal(message.SubscriberNameFromCtx(e.ctx)) {
		f := e.newFailure(invalidMessage, failure.InvalidKey(inbox.ErrNoMessageID), noAdvanceCount)
		return e.resolveFailure(e.record, f)
	}

	if inbox.Transient(cause) && !failure.IsInvalidMessage(cause) {
		return e.afterTransient(e.newFailure(failedRun, cause, hasAdvanceCount))
	}

	// A redelivery after an ack timeout waits until this failure is stored.
	e.ackDeadline.setStoringFailure(true)
	defer e.ackDeadline.setStoringFailure(false)

	return e.resolveFailedRun(e.record.ForFailure(e.ctx), e.newFailure(failedRun, cause, hasAdvanceCount))
}

// afterTransient acts on a failure that does not count as an attempt. It reverts any advance count, and then acks,
// nacks, holds or stores the message as [decide] chooses.
func (e *executor) afterTransient(f failedDelivery) error {
	key := e.record.Key
	f.hasInvalidKey = key.Validate() != nil
	f.nacks = e.nackCounts.get(key) + 1
	f.nackSent = failure.IsNacked(e.record.Delivery.Message)
	f.isDuplicate = e.isProcessedDespite(f.cause)
	d := decide(e.policy, f)

	// Any advance count is reverted here, so the later steps must not see it.
	f.alreadyCounted = false
	f.advanceCount = 0
	if d.count == revertCount {
		e.writer.revertAdvanceCount()
	}

	if d.action == ackDuplicate {
		inboxkey.ReportSkipped(e.msg, e.metrics, key, delivery.First{}, e.cfg.Logger)
		return nil
	}

	// A lease that is lost in an outage says nothing about the message, so only other losses make it back off.
	lostWithoutOutage := errors.Is(f.cause, inbox.ErrLeaseLost) && !errors.Is(f.cause, failure.ErrRenewalOutage)
	if lostWithoutOutage && !f.hasInvalidKey && e.ctx.Err() == nil {
		return e.afterLostLease(f)
	}

	if d.backoff > 0 { // the backoff grows with each such failure
		e.nackCounts.set(key, f.nacks)
	}
	if d.action != nack { // Retry does not log transient errors
		logFailedDelivery(e.ctx, e.cfg.Logger, f.cause, inboxkey.LogFields(key).Add(watermill.LogFields{"topic": e.record.Topic}))
	}

	if d.action == retryLater {
		return e.resolveFailure(e.record.ForFailure(e.ctx), f)
	}

	return e.applyDisposition(writtenFailure{failedDelivery: f, disposition: d})
}

// afterLostLease counts a lost lease in memory, and makes the message back off as [decideLostLease] requires. If the
// failure cannot be written, the delivery is nacked, and the next delivery waits out the backoff.
func (e *executor) afterLostLease(f failedDelivery) error {
	f.kind = leaseLost

	// A lost lease is no attempt. The store takes alreadyCounted to mean that the delivery is already counted, so it
	// records the error without increasing an existing count.
	f.alreadyCounted = true
	f.lostLeases = e.lostLeaseCounts.get(e.record.Key) + 1
	e.lostLeaseCounts.set(e.record.Key, f.lostLeases)

	// The first lost lease has no backoff, and is only nacked, without a write.
	d := decide(e.policy, f)
	if d.backoff > 0 {
		res, err := e.writer.storeFailure(e.record.ForFailure(e.ctx), f)
		if err == nil {
			return e.applyDisposition(res)
		}
	}

	return e.applyDisposition(writtenFailure{failedDelivery: f, action: nack, backoff: d.backoff})
}

// isProcessedDespite reports whether the message is processed or skipped although its delivery has ended with the
// transient error cause. The broker must not redeliver it then. That happens after a successful run in three ways:
//
//   - A middleware starts another run, which fails because Watermill's Timeout has canceled the message's context.
//   - A middleware nacks the message.
//   - A middleware returns an error, and a pause of the consumer then stops the immediate retry.
func (e *executor) isProcessedDespite(cause error) bool {
	v := e.record.Delivery.Verdict()
	failedAfterSuccess := v.Calls.Succeeded && v.Calls.LastErr != nil
	stoppedAfterSuccess := v.SucceededInside && (failure.IsPaused(cause) || errors.Is(cause, pipeline.ErrNacked))
	if !failedAfterSuccess && !stoppedAfterSuccess {
		return false
	}

	return e.ctx.Err() == nil && e.isConfirmedKeyDuplicate()
}

// buryCrashed marks a message as dead without running it, because its attempts have ended in crashes.
func (e *executor) buryCrashed(f failedDelivery, attempts int) error {
	f.attempts = attempts
	return e.resolveFailure(e.record.ForFailure(e.ctx), f)
}

// resolveFailedRun is like resolveFailure, but first adds two facts to f: whether the key of r is invalid, and whether
// the message is already processed. Without that lookup, a duplicate or a conflict that fails in an application's
// middleware would be counted as a failure.
func (e *executor) resolveFailedRun(r identity.Record, f failedDelivery) error {
	f.hasInvalidKey = r.Key.Validate() != nil
	if f.hasInvalidKey {
		f.hasInvalidID = !identity.ValidID(r.Key.MessageID)
	}

	// The check costs a query, so it runs only if the failure would count.
	if decide(e.policy, f).count == countAttempt {
		var first delivery.First
		first, f.isDuplicate = e.findDuplicate(r)
		if f.isDuplicate {
			if err := e.writer.skip(r.KeyToCompare(), first); err != nil {
				return err
			}
		}
	}

	return e.resolveFailure(r, f)
}

// resolveFailure stores the outcome of a failure, and carries it out. It returns nil if the delivery can be acked.
func (e *executor) resolveFailure(r identity.Record, f failedDelivery) error {
	res, err := e.writer.storeFailure(r, f)
	if hookErr, ok := errors.AsType[delivery.DeadHookError](err); ok {
		return e.retryDeadHook(res, hookErr)
	}
	if err != nil {
		return errors.Join(res.cause, err)
	}

	return e.applyDisposition(res)
}

// applyDisposition acts on a decision whose writes are done. It returns nil if the delivery can be acked. Otherwise it
// holds the delivery, or starts the backoff of its redelivery and returns the cause.
//
// If the message is stored, applyDisposition records its row in e.storedRowID, for
// [ackDeadlineTracker.rememberIfOverdue].
func (e *executor) applyDisposition(res writtenFailure) error {
	// A hold normally ends by moving the message to the retry queue if it delays other messages. That queue has just
	// failed to take the message, so the delivery stays unacked instead.
	if res.retryQueueFailed {
		e.holder.stayUnacked()
	}

	key := e.record.Key

	switch res.action {
	case ackDuplicate:
		return nil
	case markDead:
		e.storedRowID = res.rowID
		return nil
	case retryLater, ackCopy:
		e.storedRowID = res.rowID
		e.queuer.delayAck()
		return nil
	case nack, holdUnacked: // the message stays in its source; see below
	}

	// A crash during a backoff would lose an acked message, so finishDelivery stores it instead.
	if e.wasAckedEarly() {
		return res.cause
	}

	// Remember the count for [Number]. A subscriber can redeliver the message in the same joined transaction, whose
	// snapshot does not show the count that was just written.
	if res.count == countAttempt {
		e.unackedAttempts.set(key, res.attempts)
	}
	if res.action == holdUnacked {
		return e.holdUntilRetry(res)
	}
	if res.backoff > 0 {
		e.backoffs.beginUnacked(key, res.backoff)
	}

	return res.cause
}

// holdUntilRetry keeps a failed delivery unacked until its retry is due, and then asks to run the handler again.
// Policy.Hold or a shutdown can end the wait first. It returns the failure's cause, or nil if the wait has delayed
// other messages (see deliveryPolicy.crowded), and holdUntilRetry has therefore moved the message to the retry queue.
func (e *executor) holdUntilRetry(res writtenFailure) error {
	wait := e.writer.jitteredBackoff(res.disposition)
	countsAsAttempt := res.count == countAttempt
	if countsAsAttempt {
		e.writer.logRetry(res.record, res.attempts, wait, res.cause)
	}

	end := e.holder.awaitNewBackoff(wait)
	if end == holdDelaysOthers {
		if !countsAsAttempt { // after a nack, afterTransient has not completed the record
			res.record = e.record.ForFailure(e.ctx)
		}
		if moved := e.moveToRetryQueue(res); moved {
			return nil
		}

		// Wait out the rest of the backoff unacked, although that delays the other messages.
		e.holder.stayUnacked()
		wait, _ = e.backoffs.remaining(e.record.Key)
		end = e.holder.awaitNewBackoff(wait)
	}

	if end != holdElapsed {
		return res.cause
	}

	// An uncounted failure is the handler's nack, or a lost lease that [decideLostLease] does not record. Watermill
	// cannot undo a nack, so the outer stages must run a fresh copy of the message. HoldUntil passes the hold limit on
	// to that run, because the broker's delivery stays unacked.
	if !countsAsAttempt {
		e.record.Delivery.HoldUntil = e.holder.holdLimit
		e.record.Delivery.RequestRerun(delivery.NackBackoffElapsed, pipeline.ErrNacked)
		return pipeline.ErrNacked
	}

	e.retryIsDue = !failure.IsNacked(e.msg) // the broker redelivers a nacked message
	return res.cause
}

// moveToRetryQueue stores a held message that is delaying other messages, and reports whether it did.
func (e *executor) moveToRetryQueue(res writtenFailure) bool {
	// These facts make [decide] choose the retry queue.
	res.delaysOthers = true
	res.retryQueueFailed = false
	res.advanceCount = 0 // the count is final, because the failure is already written

	// postpone logs its error where necessary, and the caller goes on holding the delivery.
	moved, err := e.writer.postpone(res.record, res.failedDelivery)
	if err != nil {
		return false
	}

	// The write has succeeded without storing the message, so the delivery must stay unacked.
	if moved.rowID == "" {
		return false
	}

	e.storedRowID = moved.rowID
	e.backoffs.clear(e.record.Key)
	return true
}

// retryDeadHook handles a message that could not become dead, because its dead hook has failed with hookErr. dead is
// the decision that was rolled back. retryDeadHook counts another failure, and makes the message back off without an
// attempt limit, either in the retry queue or unacked.
func (e *executor) retryDeadHook(dead writtenFailure, hookErr error) error {
	r := dead.record
	f := dead.failedDelivery
	logDeadHookFailed.LogRepeating(e.cfg.Logger, hookErr, inboxkey.LogFields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))

	// The cause is not wrapped, because a permanent error or a requested delay no longer applies.
	f.kind = deadHookFailed
	f.cause = fmt.Errorf("%w; the message failed with: %s", hookErr, f.cause.Error())

	res, err := e.writer.storeFailure(r, f)

	// ErrInFlight means that another delivery has taken over. After any other error, the delivery is held.
	if !errors.Is(err, inbox.ErrInFlight) {
		err = e.applyDisposition(res)
		if err == nil {
			return nil
		}
	}

	// The message has no ID, so the failure was counted under a random ID. The next attempt gets another random ID, and
	// would never delete this count.
	if dead.hasRandomID {
		e.writer.resetCount(r.Key)
	}

	// The error is transient, so that the message is requeued where a nack would discard it.
	return fmt.Errorf("%w: %w", inbox.ErrInterrupted, errors.Join(hookErr, dead.cause))
}
