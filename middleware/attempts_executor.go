package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// executor runs one delivery in [Attempts]. After a failure, [decide] chooses the outcome, the writer stores it,
// and the executor waits if necessary.
type executor struct {
	job
	next message.HandlerFunc

	chooser  strategyChooser
	writer   storeWriter
	holder   holder
	queuer   queuer
	deadline ackDeadline

	rowID        string // the ID under which the failed message was stored
	advanceCount int    // the count that CountBeforeStart has given the current attempt, or 0
}

// newExecutor identifies the message, and prepares the components for its delivery. It replaces the context
// of msg, which the caller restores.
func newExecutor(a *attemptsStage, msg *message.Message, next message.HandlerFunc) *executor {
	e := &executor{
		job:  job{attemptsStage: a, msg: msg, record: a.ids.Enter(msg)},
		next: next,
	}
	j := &e.job

	// Attempt and executorOf find the executor through the message's context.
	j.attempt.Context = msg.Context()
	j.attempt.executor = e
	j.ctx = &j.attempt
	msg.SetContext(j.ctx)

	j.policy = j.newPolicy()

	d := j.record.Delivery
	if d.Reuse == nil {
		d.Reuse = a
	}

	// These details accompany the writes of the message to the store.
	details := &j.record.Details
	details.KeepPayloads = a.keeper != nil && d.Stored == nil
	details.OrderingKey = j.policy.OrderingKey
	if details.OrderingKey != "" {
		details.TopicKey = d.Hold.TopicKey
		details.RecordKeys = d.Hold.RecordKeys
	}

	e.holder = newHolder(j)
	e.writer = storeWriter{job: j, holder: &e.holder}
	e.queuer = queuer{job: j, chooser: &e.chooser, writer: e.writer, holder: &e.holder}
	e.deadline = ackDeadline{job: j}
	e.chooser.executor = e

	// Only a middleware, or the row of a stored message, can require another strategy.
	j.strategy = identity.Plain{Entered: &j.record}
	if !a.ids.Final || d.Stored != nil {
		e.chooser.watch()
	}

	return e
}

// executorOf returns the executor of the delivery of msg, or nil.
func executorOf(msg *message.Message) *executor {
	n, _ := msg.Context().Value(attemptKey{}).(*attemptContext)
	if n == nil {
		return nil
	}

	// An in-process broker can pass on the context of another handler's delivery.
	if n.executor.record.Delivery != delivery.Of(msg) {
		return nil
	}
	return n.executor
}

// run handles the delivery. If an earlier message with the same ordering key is unprocessed, it
// stores the message for later. Otherwise it waits out any backoff and calls next, and calls next
// again after a failure whose backoff ends during this delivery.
func (e *executor) run() (_ []*message.Message, err error) {
	// Only a return statement may replace this value, so that finish can recognize a panic or runtime.Goexit.
	err = errUnwound
	defer func() { err = e.finish(err) }()

	// After an ack timeout, the previous delivery of the message may still be storing its failure.
	if e.deadline.applies() {
		if !e.deadline.awaitEarlier(e.holder.until) {
			return nil, errOverlap
		}
		defer e.deadline.leave()
	}

	stored, storeErr := e.storeInsteadOfRunning()
	if storeErr != nil {
		return nil, storeErr
	}
	if stored {
		return nil, nil
	}

	// Under CountBeforeStart, concurrent copies would take each other's counts for crashes.
	if e.countsBeforeStart() && e.record.Delivery.Stored == nil {
		leave, ok := e.turns.take(&e.holder)
		if !ok {
			return nil, inbox.ErrInFlight
		}
		defer leave()
	}

	if !e.holder.awaitBackoff() {
		return nil, errHeld
	}

	for {
		produced, err := e.deliver()
		if errors.Is(err, errRetryDue) {
			e.record.Entered.Restore(e.msg)
			continue
		}
		if err != nil {
			return produced, err
		}

		// The delivery is acked, because the message is either finished or stored.
		e.deadline.noteOverdue(e.rowID)
		e.unackedFailures.forget(e.record.Key)
		return produced, nil
	}
}

// storeInsteadOfRunning reports whether the inbox now stores the message, so that the delivery is acked without
// running the handler. That applies to a message that is close to its broker's delivery limit, that was stored after
// an ack timeout, or that is blocked by an earlier message with its ordering key.
func (e *executor) storeInsteadOfRunning() (stored bool, err error) {
	if e.queuer.rescue() {
		return true, nil
	}

	stored, err = e.deadline.keepOverdue()
	if err != nil {
		return false, err
	}
	if stored {
		return true, nil
	}

	return e.queuer.storeIfBlocked()
}

var (
	// errRetryDue tells run that a failed delivery has waited out its backoff in the process, so the
	// handler should run again.
	errRetryDue = errors.New("the message's retry is due")
	// errHeld nacks a redelivered message that is still in its backoff, when the delivery has waited
	// for as long as RetryPolicy.Hold allows or is interrupted, for example by a shutdown.
	errHeld = fmt.Errorf("%w: the message failed earlier and its retry is not due yet", inbox.ErrInterrupted)

	// errUnwound is the result of a delivery that does not return, as after runtime.Goexit. The outer stages cannot hold
	// such a message, so it is stored if their nack would discard it.
	errUnwound = fmt.Errorf("%w: the delivery's goroutine has exited", inbox.ErrInterrupted)

	errNeverFinished = errors.New("the delivery started but did not finish; the process may have crashed")
	errSwallowed     = errors.New("acknowledged although its handler had failed, for example by a middleware that sent it to a dead-letter topic")
	// errDropped is the error of a message that a middleware acks after it has passed the message on. The middleware
	// may have mistaken that run for a success, so the ack could lose the message. It may also be a filter, so the
	// message is dead without a retry or the dead hook.
	errDropped = errors.New("a middleware acked the message without calling the handler, although it passed the message on earlier; " +
		"if the middleware deduplicates, remove it and replay the message; if it is a filter, discard the message")
)

// deliver calls next once and acts on the result. Its frame is on the stack while the handler runs, so
// everything that copies a record is in other functions.
func (e *executor) deliver() ([]*message.Message, error) {
	counted, ok, err := e.begin()
	if !ok {
		return nil, err
	}

	e.record.Delivery.Report(delivery.Unknown, nil)
	e.record.Delivery.SetAbandonedBy(nil)
	sighting := e.payloads.Arrive(e.record.Delivery)
	produced, mixed, err := e.call(sighting)
	e.msg.SetContext(e.ctx)

	if mixed {
		warnIfReused(&e.job, sighting, err)
	}

	return e.afterRun(sighting, counted, produced, err)
}

// afterRun returns the result of a delivery for which next has returned produced and err. counted is set if
// CountBeforeStart has counted the attempt.
//
// A nil error does not prove a success, because the application's middlewares can drop an error or skip the
// handler. The outcome that the inner stages have reported decides.
func (e *executor) afterRun(
	sighting identity.Sighting,
	counted bool,
	produced []*message.Message,
	err error,
) ([]*message.Message, error) {
	d := e.record.Delivery
	if d.Stored != nil && d.Stored.Dropped.Load() { // dropCopy has found that another row has this message
		reportDuplicate(e.msg, e.metrics, e.record.Key, nil, e.cfg.Logger)
		return nil, nil
	}

	if err != nil {
		return nil, e.afterError(sighting, err, counted)
	}

	outcome, cause := d.Outcome()
	switch {
	case outcome == delivery.Unknown && (e.record.Details.PassedOn || d.Result().PassedOn):
		// A middleware has skipped the handler, although it passed the message on in an earlier run.
		_, err = e.settle(e.strategy.Failed(e.ctx), e.failure(dropped, errDropped, notCounted))
		return nil, err

	case outcome == delivery.Unknown && d.HasInbox:
		// A middleware has filtered the message. A stored copy stays, because the middleware may deduplicate.
		d.Report(delivery.Filtered, nil)

	case outcome != delivery.Failed:
		e.queuer.retireCopy()

	case d.Stored != nil:
		// A middleware has swallowed the error of a stored message.
		onlyWaited, err := d.Stored.OnlyWaited()
		if err != nil {
			err = fmt.Errorf("%w: %w", inbox.ErrStore, err)
			return nil, e.afterTransient(e.failure(failedRun, err, counted))
		}
		if !onlyWaited {
			return produced, e.afterSwallowed(cause, counted)
		}

		// The message was stored only to wait, so the ack means the same as on a delivery from the broker.
		d.Stored.Dropped.Store(true)
	}

	if counted {
		e.writer.forget(e.record.Key)
	}

	if e.keeper != nil {
		return produced, e.keeper.keepSkipped(e, sighting)
	}
	return produced, nil
}

// call runs the following stages. mixed reports whether the message's ID has arrived with several payloads.
func (e *executor) call(s identity.Sighting) (produced []*message.Message, mixed bool, err error) {
	if e.keeper != nil && e.keeper.maySupersede(e.record.Delivery, s) {
		return e.keeper.call(e, s)
	}
	defer func() { mixed = e.payloads.Leave(s, e.record.Delivery) }()
	produced, err = e.chooser.run(e.next)
	return produced, false, err
}

// begin starts an attempt, and reports whether it was counted in advance. If ok is false, the message is
// dead or stored instead, and err is the result of the delivery.
func (e *executor) begin() (counted, ok bool, err error) {
	d := e.record.Delivery

	// An invalid message is in the retry queue only because its dead hook has failed, so only the hook is retried.
	if d.Stored != nil && d.Stored.Invalid != "" {
		cause := errors.New(d.Stored.Invalid)
		d.Report(delivery.Failed, cause)
		_, err = e.settle(e.record, e.failure(invalid, cause, notCounted))
		return false, false, err
	}

	// A stored message whose leases keep expiring may be crashing the process.
	if d.Stored != nil && !e.policy.allowsExpiredLeases(d.Stored.ExpiredLeases) {
		cause := delivery.ExpiredLeasesError(d.Stored.ExpiredLeases)
		d.Report(delivery.Failed, cause)
		err = e.buryCrashed(e.failure(expired, cause, notCounted), d.Stored.ExpiredLeases)
		return false, false, err
	}

	advanceCount, isCopy := e.writer.countBeforeStart()

	// The crash of a copy is not counted, so its redelivery is left to the stored message.
	if isCopy && transport.IsMarkedRedelivered(e.msg) && e.canStore() {
		if kept := e.queuer.forceStore(e.ctx, e.record, e.policy.OrderingKey); kept {
			return false, false, nil
		}
	}

	e.advanceCount = advanceCount
	e.attempt.start(advanceCount)
	counted = advanceCount > 0

	// A count above the limit means that the last attempt has started, but never finished.
	if counted && advanceCount > e.policy.MaxAttempts {
		err = e.buryCrashed(e.failure(crashed, errNeverFinished, counted), advanceCount-1)
		if !errors.Is(err, inbox.ErrInFlight) {
			return true, false, err
		}
		// The earlier delivery did not crash; it is still running. Continue to the inbox
		// middleware, which detects the concurrent delivery and keeps the handler from running
		// twice.
	}

	return counted, true, nil
}

// buryCrashed marks the message as dead without running it.
func (e *executor) buryCrashed(f failure, attempts int) error {
	if err := e.chooser.reload(countTimeout); err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	f.attempts = attempts
	_, err := e.settle(e.strategy.Failed(e.ctx), f)
	return err
}

// failure returns the facts about a failed delivery that are known before any query. counted is set if
// CountBeforeStart has counted the delivery.
func (e *executor) failure(kind failureKind, cause error, counted bool) failure {
	f := failure{
		kind:     kind,
		cause:    cause,
		counted:  counted,
		attempts: 1,
		inPlace:  e.holder.crowded == nil,
		runDoubt: e.record.Delivery.Doubt(),
	}
	if counted {
		f.advanceCount = e.advanceCount
	}

	switch stored := e.record.Delivery.Stored; {
	case stored == nil:
		f.source = fromBroker
	case stored.Key.Claim != nil:
		f.source = fromAccept
	default:
		f.source = fromRetryQueue
	}

	return f
}

// notCounted is the argument of [executor.failure] for a failure that the store has not counted in advance.
const notCounted = false

// afterError returns the result of a delivery for which next has returned cause.
func (e *executor) afterError(s identity.Sighting, cause error, counted bool) error {
	e.record.Delivery.Report(delivery.Failed, cause)
	defer e.summaries.Invalidate() // a run that outlasts the delivery can overwrite that outcome

	if done, err := e.chooser.afterError(cause); done {
		return err
	}

	// A closing AMQP channel yields only a few empty messages. If they keep arriving, a producer has
	// sent one, and it is dead because it has no ID.
	isEmpty := errors.Is(cause, inbox.ErrPhantom) && isSpurious(e.msg, e.record.Key)
	if isEmpty && e.phantoms.Sent(message.SubscriberNameFromCtx(e.ctx)) {
		_, err := e.settle(e.record, e.failure(invalid, unusableKey{inbox.ErrNoMessageID}, notCounted))
		return err
	}

	if inbox.Transient(cause) && !isUnusable(cause) {
		return e.afterTransient(e.failure(failedRun, cause, counted))
	}

	// A redelivery after an ack timeout waits until this failure is stored.
	e.deadline.setFailing(true)
	defer e.deadline.setFailing(false)

	r := e.strategy.Failed(e.ctx)
	if r.Key.MessageID != e.record.Key.MessageID {
		counted = false // countBeforeStart has counted under the delivered ID
	}

	r, err := e.settleRun(r, e.failure(failedRun, cause, counted))
	if err != nil {
		return err
	}

	if e.keeper != nil {
		return e.keeper.keepFailed(e, s, r)
	}
	return nil
}

// afterTransient acts on a failure that does not count. It names the message only if it must be stored.
func (e *executor) afterTransient(f failure) error {
	key := e.record.Key
	f.badKey = key.Validate() != nil
	f.nacks = e.nacks.get(key) + 1
	f.nackSent = unlessNacked(e.record.Delivery.Message, nil) != nil
	f.duplicate = e.isProcessed(f.cause)
	d := decide(e.policy, f)
	f.counted = false
	f.advanceCount = 0

	if d.count == takeBack {
		e.writer.uncount()
	}

	if d.action == ackDuplicate {
		reportDuplicate(e.msg, e.metrics, key, nil, e.cfg.Logger)
		return nil
	}

	// A lease that is lost in an outage says nothing about the message.
	lostWithoutOutage := errors.Is(f.cause, inbox.ErrLeaseLost) && !errors.Is(f.cause, errRenewalOutage)
	if lostWithoutOutage && !f.badKey && e.ctx.Err() == nil {
		return e.afterLostLease(f)
	}

	if d.wait > 0 {
		e.nacks.set(key, f.nacks)
	}
	if d.action != nack {
		logDelivery(e.ctx, e.cfg.Logger, f.cause, keyFields(key).Add(watermill.LogFields{"topic": e.record.Topic}))
	}

	if d.action == retryLater {
		_, err := e.settle(e.strategy.Failed(e.ctx), f)
		return err
	}

	return e.carryOut(writtenFailure{failure: f, disposition: d})
}

// afterLostLease carries out [decideLostLease]. If the write fails, the next delivery waits out the backoff.
func (e *executor) afterLostLease(f failure) error {
	f.kind = leaseLost
	f.counted = true
	f.lostLeases = e.lostLeases.get(e.record.Key) + 1
	e.lostLeases.set(e.record.Key, f.lostLeases)

	d := decide(e.policy, f)
	if d.wait > 0 {
		res, err := e.writer.write(e.strategy.Failed(e.ctx), f)
		if err == nil {
			return e.carryOut(res)
		}
	}

	return e.carryOut(writtenFailure{failure: f, disposition: disposition{action: nack, wait: d.wait}})
}

// isProcessed reports whether the transient error cause has followed a run that processed or skipped the message. A
// middleware can nack after that run, or start another, which Watermill's Timeout has left with a canceled context.
// A pause can stop the immediate retry after a middleware's error.
func (e *executor) isProcessed(cause error) bool {
	r := e.record.Delivery.Result()
	failedAfterSuccess := r.Runs.Passed && r.Runs.LastErr != nil
	stoppedAfterSuccess := r.PassedInside && (isPaused(cause) || errors.Is(cause, errNacked))
	if !failedAfterSuccess && !stoppedAfterSuccess {
		return false
	}

	// The success must have covered the whole message, and the store must confirm it.
	return e.ctx.Err() == nil && e.chooser.isWhole() && e.isConfirmedKeyKnown()
}

// afterSwallowed marks a message from the inbox as dead after a middleware has swallowed its
// handler's error. The inbox subscriber would do that when it receives the ack. Doing it here stores
// the message's confirmed key, and gives the hook the delivery's trace and the usual retries.
func (e *executor) afterSwallowed(handlerErr error, counted bool) error {
	cause := errSwallowed
	if handlerErr != nil {
		cause = fmt.Errorf("%w: %s", cause, handlerErr.Error())
	}

	if done, err := e.chooser.afterSwallowed(Permanent(cause)); done {
		return err
	}

	_, err := e.settle(e.strategy.Failed(e.ctx), e.failure(swallowed, cause, counted))
	if errors.Is(err, delivery.ErrDuplicate) { // the message is already processed or accepted
		return nil
	}
	return err
}

// settleRun is like settle, but first checks the key of r. Without the check for a duplicate, a duplicate that
// fails in an application's middleware would be counted as a failure.
func (e *executor) settleRun(r identity.Record, f failure) (identity.Record, error) {
	f.badKey = r.Key.Validate() != nil
	if f.badKey {
		f.badID = !identity.ValidID(r.Key.MessageID)
	}

	if decide(e.policy, f).count == countAttempt {
		var firsts *inbox.Firsts
		isKnown := func(key inbox.Key) bool {
			ctx, cancel := e.storeContext(r)
			defer cancel()

			ctx, firsts = inbox.WithFirsts(ctx)
			return e.isKnownDuplicate(ctx, key)
		}

		var key inbox.Key
		key, f.duplicate = e.strategy.Duplicate(r, isKnown)
		if f.duplicate {
			reportDuplicate(e.msg, e.metrics, key, firsts, e.cfg.Logger)
		}
	}

	return e.settle(r, f)
}

// settle stores the outcome of a failure, and carries it out. It returns the record as it was stored, and a nil
// error if the delivery can be acked.
func (e *executor) settle(r identity.Record, f failure) (identity.Record, error) {
	res, err := e.writer.write(r, f)
	var hookErr delivery.DeadHookError
	if errors.As(err, &hookErr) {
		return res.record, e.retryDeadHook(res, hookErr)
	}
	if err != nil {
		return res.record, errors.Join(res.cause, err)
	}

	return res.record, e.carryOut(res)
}

// carryOut waits as a stored result requires. It returns nil if the delivery can be acked.
func (e *executor) carryOut(res writtenFailure) error {
	if res.queueFailed {
		e.holder.stayUnacked()
	}

	key := e.record.Key

	switch res.action {
	case ackDuplicate:
		return nil
	case markDead:
		e.rowID = res.rowID
		return nil
	case retryLater, ackCopy:
		e.rowID = res.rowID
		e.queuer.delayAck()
		return nil
	case nack, holdUnacked:
	}

	if res.count == countAttempt {
		e.unackedFailures.set(key, res.attempts)
	}
	if res.action == holdUnacked {
		return e.hold(res)
	}
	if res.wait > 0 {
		e.backoffs.beginInPlace(key, res.wait)
	}

	return res.cause
}

// hold keeps a failed delivery unacked until its retry is due or RetryPolicy.Hold is reached. If the wait delays
// other messages (see RetryPolicy.Crowded), hold moves the message to the retry queue, and returns nil.
func (e *executor) hold(res writtenFailure) error {
	wait := e.writer.backoff(res.disposition)
	counts := res.count == countAttempt
	if counts {
		e.writer.logNextTry(res.record, res.attempts, wait, res.cause)
	}

	end := e.holder.backOff(wait)
	if end == holdCrowded {
		if !counts { // afterTransient has not named the message's row
			res.record = e.strategy.Failed(e.ctx)
		}
		if moved := e.moveToRetryQueue(res); moved {
			return nil
		}

		// Wait out the rest of the backoff unacked, although that delays the other messages.
		e.holder.stayUnacked()
		wait, _ = e.backoffs.remaining(e.record.Key)
		end = e.holder.backOff(wait)
	}

	if end != holdElapsed {
		return res.cause
	}

	// An uncounted failure is held only after the handler's nack. A nack cannot be undone, so the pipeline
	// must copy the message again. The next run keeps this hold limit, because the delivery stays unacked.
	if !counts {
		e.record.Delivery.HoldUntil = e.holder.until
		return pipeline.ErrNackDue
	}

	if nacked := unlessNacked(e.msg, nil) != nil; nacked {
		return res.cause // the broker redelivers a nacked message
	}
	return errRetryDue
}

// moveToRetryQueue stores a held message that is delaying other messages, and reports whether it did.
func (e *executor) moveToRetryQueue(res writtenFailure) bool {
	res.crowded = true
	res.queueFailed = false
	res.advanceCount = 0 // the count is final, because the failure is already written

	moved, err := e.writer.postpone(res.record, res.failure)
	if err != nil {
		return false
	}
	if moved.rowID == "" {
		return false
	}

	e.rowID = moved.rowID
	e.backoffs.clear(e.record.Key)
	return true
}

// retryDeadHook treats a failure of the dead hook like a failed delivery without an attempt limit.
func (e *executor) retryDeadHook(dead writtenFailure, hookErr error) error {
	r := dead.record
	f := dead.failure
	logDeadHookFailed.LogRepeating(e.cfg.Logger, hookErr, keyFields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))

	// The cause is not wrapped, because a permanent error or a requested delay no longer applies.
	f.kind = hookFailed
	f.cause = fmt.Errorf("%w; the message failed with: %s", hookErr, f.cause.Error())

	res, err := e.writer.write(r, f)

	// ErrInFlight means that another delivery has taken over. After any other error, the delivery is held.
	if !errors.Is(err, inbox.ErrInFlight) {
		err = e.carryOut(res)
		if err == nil {
			return nil
		}
	}

	if dead.randomID { // the next attempt gets another ID, so the count would remain
		e.writer.forget(r.Key)
	}
	if errors.Is(err, errRetryDue) {
		return err
	}

	// The error is transient, so that the message is requeued where a nack would discard it.
	return fmt.Errorf("%w: %w", inbox.ErrInterrupted, errors.Join(hookErr, dead.cause))
}

// finish runs when a delivery ends with err, and returns its final error. It forgets the message's uncounted
// failures after a success, and stores a message that a nack would discard.
func (e *executor) finish(err error) error {
	d := e.record.Delivery

	outcome, _ := d.Outcome()
	if err == nil && outcome != delivery.Failed {
		e.nacks.forget(e.record.Key)
		e.lostLeases.forget(e.record.Key)
	}

	if err != nil && e.storeBeforeNack(err) {
		if errors.Is(err, errUnwound) { // no caller is left to ack, and the outer stages nack as they unwind
			d.Message.Ack()
		}
		err = nil
	}

	// Any other outcome may have stored a message, which outdates the cached summary of the stored messages.
	if usesSummaries := !d.Hold.Arrived.IsZero(); usesSummaries {
		outcome, _ = d.Outcome()
		storedNothing := err == nil && (outcome == delivery.Handled || outcome == delivery.Filtered)
		if !storedNothing {
			e.summaries.Invalidate()
		}
	}

	return err
}

// storeBeforeNack stores the message if the delivery is ending, and a nack after cause would discard a message
// that the broker should redeliver. That can break the order. It reports whether the delivery can be acked.
func (e *executor) storeBeforeNack(cause error) bool {
	d := e.record.Delivery
	nackDiscards := d.Discards != nil && d.Discards(cause)
	if !nackDiscards || errors.Is(cause, inbox.ErrPhantom) || !e.canStore() {
		return false
	}

	select {
	case <-e.policy.Ending:
	case <-e.ctx.Done():
	default:
		if !errors.Is(cause, errUnwound) {
			return false // the pipeline holds the message
		}
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), countTimeout)
	defer cancel()

	e.record.Entered.Restore(e.msg)
	_ = e.chooser.reload(time.Second) // forceStore logs an unavailable database
	return e.queuer.forceStore(ctx, e.strategy.Failed(ctx), e.policy.OrderingKey)
}
