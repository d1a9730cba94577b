package attempts

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// A stored message is one that the inbox delivers from its own table, instead of a broker. An advance count is the
// failure that CountBeforeStart records before the handler runs, so that a crash counts as an attempt.

// executor runs one delivery in [Stage]. This file has the steps before and after the handler, and
// executor_failure.go the steps after a failure. There, [decide] chooses the outcome, the writer stores it,
// and the executor waits if necessary.
type executor struct {
	job
	next message.HandlerFunc // the following stages, including the application's middlewares and the handler

	writer      storeWriter        // writes failure counts, retries and dead messages
	holder      holder             // keeps the delivery unacked while it waits
	queuer      queuer             // stores the message before its handler runs
	ackDeadline ackDeadlineTracker // handles redeliveries after an ack timeout

	storedRowID string // the ID under which the failed message was stored
	retryIsDue  bool   // the latest attempt has failed, and has waited out its backoff in this process

	ignoredWithCount atomic.Bool // cqrs has ignored the message, which has a failure count
}

// newExecutor identifies the message, and prepares the components for its delivery. It replaces the context
// of msg, which the caller restores.
func newExecutor(a *Stage, msg *message.Message) *executor {
	e := &executor{Stage: a, msg: msg, record: a.ids.Enter(msg)}
	j := &e.job

	// Number and executorOf find the executor through the message's context.
	j.attempt.executor = e
	j.ctx = j.attempt.node.WithValue(msg.Context(), attemptKey{}, &j.attempt)
	msg.SetContext(j.ctx)

	j.policy = j.newPolicy()

	d := j.record.Delivery

	if a.checksHookRecords {
		d.CheckHookRecords(j.record.Key.Consumer)
	}

	// These details accompany the writes of the message to the store. Unless the application accepts reused IDs,
	// ProtectOtherPayload keeps a broker's message from replacing the row of a different message with its ID.
	// TopicKey and RecordKeys let the store order the message behind those that were stored under other ordering
	// settings.
	details := &j.record.Details
	details.ProtectOtherPayload = d.Stored == nil && !identity.LogIDReused.AcceptedBy(a.cfg.Logger)
	details.OrderingKey = j.policy.OrderingKey
	if details.OrderingKey != "" {
		details.TopicKey = d.Ordering.TopicKey
		details.RecordKeys = d.Ordering.RecordKeys
	}

	e.holder = newHolder(j)
	e.writer = storeWriter{job: j, holder: &e.holder}
	e.queuer = queuer{job: j, writer: e.writer, holder: &e.holder}
	e.ackDeadline = ackDeadlineTracker{job: j}

	return e
}

// executorOf returns the executor of the delivery of msg, or nil.
func executorOf(msg *message.Message) *executor {
	attempt, _ := msg.Context().Value(attemptKey{}).(*attemptState)
	if attempt == nil {
		return nil
	}

	// An in-process broker can pass on the context of another handler's delivery. The executor in that context belongs
	// to the other delivery.
	if attempt.executor.record.Delivery != delivery.OfMessage(msg) {
		return nil
	}
	return attempt.executor
}

// Supervises reports whether the delivery of msg runs inside a [Stage], which then stores its failure.
func Supervises(msg *message.Message) bool { return executorOf(msg) != nil }

// handle runs the whole delivery. If an earlier message with the same ordering key is unprocessed, it
// stores the message for later. Otherwise it waits out any backoff and calls next, and calls next
// again after a failure whose backoff ends during this delivery.
func (e *executor) handle(next message.HandlerFunc) (_ []*message.Message, err error) {
	e.next = next

	// Only a return statement may replace this value, so that finishDelivery can recognize a panic or runtime.Goexit.
	err = errGoroutineExited
	defer func() { err = e.finishDelivery(err) }()

	// After an ack timeout, the previous delivery of the message may still be storing its failure.
	if e.ackDeadline.hasAckDeadline() {
		if !e.ackDeadline.waitAndRegister(e.holder.holdLimit) {
			return nil, errEarlierDeliveryRunning
		}
		defer e.ackDeadline.unregister()
	}

	stored, storeErr := e.storeInsteadOfRunning()
	if storeErr != nil {
		return nil, storeErr
	}
	if stored {
		return nil, nil
	}

	// Under CountBeforeStart, a broker's concurrent deliveries of one message run one at a time. Each adds an advance
	// count, so one would otherwise mistake the counts of the others for crashes.
	if e.countsBeforeStart() && e.record.Delivery.Stored == nil {
		unlock, ok := e.messageLocks.lock(&e.holder)
		if !ok {
			return nil, inbox.ErrInFlight
		}
		defer unlock()
	}

	if !e.holder.awaitEarlierBackoff() {
		return nil, ErrStillInBackoff
	}

	for {
		e.retryIsDue = false
		produced, err := e.runAttempt()
		if err != nil && e.retryIsDue {
			e.record.BeforeMiddlewares.Restore(e.msg)
			continue
		}
		if err != nil {
			return produced, err
		}

		// The delivery is acked, because the message is either finished or stored. If that ack is too late, the broker
		// redelivers the message, and rememberIfOverdue lets that redelivery be recognized.
		e.ackDeadline.rememberIfOverdue(e.storedRowID)
		e.unackedAttempts.forget(e.record.Key) // Number needs this count only while the broker has the message
		return produced, nil
	}
}

// storeInsteadOfRunning reports whether the inbox now stores the message, so that the delivery is acked without
// running the handler. That applies to a message that is close to its broker's delivery limit, that was stored after
// an ack timeout, or that is blocked by an earlier message with its ordering key.
func (e *executor) storeInsteadOfRunning() (stored bool, err error) {
	if e.queuer.storeIfNearDeliveryLimit() {
		return true, nil
	}

	stored, err = e.ackDeadline.skipOverdueRedelivery()
	if err != nil {
		return false, err
	}
	if stored {
		return true, nil
	}

	return e.queuer.storeIfBlocked()
}

var (
	// ErrStillInBackoff nacks a redelivered message that is still in its backoff, when the delivery has waited
	// for as long as Policy.Hold allows or is interrupted, for example by a shutdown.
	ErrStillInBackoff = fmt.Errorf("%w: the message failed earlier and its retry is not due yet", inbox.ErrInterrupted)

	// errGoroutineExited is the result of a delivery that does not return, as after runtime.Goexit. The outer stages
	// normally hold a message that a nack would discard, but they cannot while their goroutine exits. finishDelivery
	// therefore stores such a message.
	errGoroutineExited = fmt.Errorf("%w: the delivery's goroutine has exited", inbox.ErrInterrupted)

	// errPresumedCrash is the error that CountBeforeStart records in advance. It remains after a crash.
	errPresumedCrash = errors.New("the delivery started but did not finish; the process may have crashed")
	// errDropped is the error of a message that a middleware acks without calling the handler, although it let the
	// message through in an earlier run that did not process it. A deduplicating middleware does that, so the ack could
	// lose the message. The middleware may also be a filter, so the message is dead without a retry or the dead hook.
	errDropped = errors.New("a middleware acked the message without calling the handler, although it passed the message on earlier; " +
		"if the middleware deduplicates, remove it and replay the message; if it is a filter, discard the message")
)

// runAttempt calls next once and acts on the result. Its frame is on the stack while the handler runs, and a deep stack
// costs every delivery. The code that copies large structs is therefore in other functions.
func (e *executor) runAttempt() ([]*message.Message, error) {
	hasAdvanceCount, mayRun, err := e.beginAttempt()
	if !mayRun {
		return nil, err
	}

	// An earlier attempt in this delivery may have left its outcome, and the error with which it abandoned a running
	// statement. Both are cleared, so that afterAttempt sees only this attempt.
	e.record.Delivery.BeginTry()
	e.record.Delivery.SetAbandonedBy(nil)

	produced, err := e.callAndWatchKey(e.next)
	e.msg.SetContext(e.ctx) // the following stages may have replaced the context

	return e.afterAttempt(hasAdvanceCount, produced, err)
}

// afterAttempt returns the result of a delivery for which next has returned produced and err.
//
// A nil error does not prove a success, because the application's middlewares can drop an error or skip the
// handler. The outcome that the inner stages have reported decides.
func (e *executor) afterAttempt(hasAdvanceCount bool, produced []*message.Message, err error) ([]*message.Message, error) {
	e.warnIfIDReused()

	d := e.record.Delivery
	if d.Stored != nil && d.Stored.MustDelete.Load() { // dropIfCopyOfFailed has found that another row has this message
		inboxkey.ReportSkipped(e.msg, e.metrics, e.record.Key, delivery.First{}, e.cfg.Logger)
		return nil, nil
	}

	if halt := d.Halted(); halt != nil {
		return nil, e.afterHalt(halt, hasAdvanceCount)
	}

	if err != nil {
		return nil, e.afterError(err, hasAdvanceCount)
	}

	// A cqrs processor has ignored a message that had failed before; see [Stage.FailIgnored].
	if calls := d.Verdict().Calls; calls.EndedIgnored() {
		return nil, e.resolveFailure(e.record.ForFailure(e.ctx), e.newFailure(ignoredByCQRS, calls.LastErr, noAdvanceCount))
	}

	outcome, cause := d.Outcome()

	// A middleware that deduplicates drops the retry or replay that would finish the work of a later middleware.
	if outcome == delivery.Unknown {
		if done, err := e.buryIfFailedAfterCommit(errDropped); done {
			return nil, err
		}
	}

	switch {
	case outcome == delivery.Unknown && (e.record.Details.PassedOn || d.Verdict().PassedOn):
		// A middleware has skipped the handler, although it passed the message on in an earlier run that did not
		// process it. A deduplicating middleware does that, and an ack would lose the message. It becomes dead
		// instead.
		return nil, e.resolveFailure(e.record.ForFailure(e.ctx), e.newFailure(droppedByMiddleware, errDropped, noAdvanceCount))

	case outcome == delivery.Unknown && d.HasInbox:
		// A middleware has filtered the message. A copy in the retry queue is not deleted: the middleware may have
		// skipped this delivery only because it has seen that copy, which still has to run.
		d.Conclude(delivery.Filtered, nil)

	case outcome != delivery.Failed:
		// The message is finished. A copy in the retry queue would keep blocking its ordering key.
		e.queuer.deleteStoredCopy()

	default:
		dead, err := e.afterSwallowed(cause, hasAdvanceCount)
		if err != nil {
			return nil, err
		}
		if dead {
			return produced, nil
		}
	}

	if hasAdvanceCount || e.ignoredWithCount.Load() { // the delivery is acked, so the count is obsolete
		e.writer.resetCount(e.record.Key)
	}

	return produced, nil
}

// beginAttempt starts an attempt. Under CountBeforeStart, it writes the advance count to the store, and reports whether
// it did. If mayRun is false, the handler must not run: beginAttempt has tried to store the message, as dead or in the
// retry queue, and err is the result of the delivery.
func (e *executor) beginAttempt() (hasAdvanceCount, mayRun bool, err error) {
	d := e.record.Delivery

	// An invalid message is in the retry queue only because its dead hook has failed, so only the hook is retried.
	if d.Stored != nil && d.Stored.Invalid != "" {
		cause := errors.New(d.Stored.Invalid)
		d.Conclude(delivery.Failed, cause)
		return false, false, e.resolveFailure(e.record, e.newFailure(invalidMessage, cause, noAdvanceCount))
	}

	if d.Stored != nil {
		if stopped, err := e.stopIfPartlyProcessed(); stopped {
			return false, false, err
		}
	}

	// A stored message whose leases keep expiring may be crashing the process.
	if d.Stored != nil && !e.policy.allowsExpiredLeases(d.Stored.ExpiredLeases) {
		cause := delivery.ExpiredLeasesError(d.Stored.ExpiredLeases)
		d.Conclude(delivery.Failed, cause)
		err = e.buryCrashed(e.newFailure(tooManyExpiredLeases, cause, noAdvanceCount), d.Stored.ExpiredLeases)
		return false, false, err
	}

	advanceCount, isCopy := e.writer.countBeforeStart()

	// The retry queue already has this message, so the delivery has no advance count. If it crashed the process, the
	// broker could redeliver it indefinitely. A redelivery is therefore acked, and the stored message runs instead.
	if isCopy && broker.IsMarkedRedelivered(e.msg) && e.isIdentified() {
		if stored := e.queuer.forceStore(e.ctx, e.record, e.policy.OrderingKey); stored {
			return false, false, nil
		}
	}

	e.advanceCount = advanceCount
	e.attempt.resetNumber(advanceCount)
	hasAdvanceCount = advanceCount > 0

	// A count above the limit means that the last allowed attempt has started, but never finished. The message becomes
	// dead with the count that it had before this delivery, which runs no handler.
	if hasAdvanceCount && advanceCount > e.policy.MaxAttempts {
		err = e.buryCrashed(e.newFailure(crashedLastAttempt, errPresumedCrash, hasAdvanceCount), advanceCount-1)

		// A retry is due after a failure of the dead hook, whose own error can match ErrInFlight.
		if e.retryIsDue || !errors.Is(err, inbox.ErrInFlight) {
			return true, false, err
		}
		// The earlier delivery did not crash; it is still running. Continue to the inbox
		// middleware, which detects the concurrent delivery and keeps the handler from running
		// twice.
	}

	return hasAdvanceCount, true, nil
}

// finishDelivery runs when a delivery ends with err, and returns its final error. It forgets the message's uncounted
// failures after a success, stores a message that is already acked or that a nack would discard, and invalidates the
// cached summary if the delivery may have stored a message.
func (e *executor) finishDelivery(err error) error {
	d := e.record.Delivery

	outcome, _ := d.Outcome()
	if err == nil && outcome != delivery.Failed {
		e.nackCounts.forget(e.record.Key)
		e.lostLeaseCounts.forget(e.record.Key)
	}

	e.buryIfAckedEarly(err)

	if err != nil && !e.wasAckedEarly() && e.storeIfNackDiscards(err) {
		if errors.Is(err, errGoroutineExited) { // no caller is left to ack, and the outer stages nack as they unwind
			d.Message.Ack()
		}
		err = nil
	}

	// The summary lists the IDs and ordering keys of the stored messages, and later deliveries skip their lookup if it
	// shows nothing that blocks them. Unless this message was handled or unwanted, it may now be stored, and the
	// summary would let later messages overtake it. Summaries are used only if the subscriber sets ArrivedAt.
	if usesSummaries := !d.Ordering.ArrivedAt.IsZero(); usesSummaries {
		outcome, _ = d.Outcome()
		isUnwanted := outcome == delivery.Filtered || outcome == delivery.Ignored
		storedNothing := err == nil && (outcome == delivery.Handled || isUnwanted)
		if !storedNothing {
			e.summaries.Invalidate()
		}
	}

	return err
}

// storeIfNackDiscards stores the message in the retry queue if a nack after cause would discard it, and the outer
// stages can no longer hold it unacked. That is the case at shutdown, after a cancellation, and while the goroutine
// exits. It reports whether it stored the message, so that the delivery can be acked.
//
// Storing the message can break its order, but the nack would lose it. ErrPhantom means an empty delivery from a
// closing AMQP channel, which has nothing to store.
func (e *executor) storeIfNackDiscards(cause error) bool {
	d := e.record.Delivery
	nackDiscards := d.NackDiscards != nil && d.NackDiscards(cause)
	if !nackDiscards || errors.Is(cause, inbox.ErrPhantom) || !e.isIdentified() {
		return false
	}

	select {
	case <-e.policy.Ending:
	case <-e.ctx.Done():
	default:
		if !errors.Is(cause, errGoroutineExited) {
			return false // the outer stages hold the message and run it again
		}
	}

	// The delivery's context may already be canceled, so the write has a separate timeout.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), failure.WriteTimeout)
	defer cancel()

	e.record.BeforeMiddlewares.Restore(e.msg) // its retry passes through the middlewares again
	return e.queuer.forceStore(ctx, e.record.ForFailure(ctx), e.policy.OrderingKey)
}
