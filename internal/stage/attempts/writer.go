package attempts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// An advance count is the failure that CountBeforeStart records before the handler runs. A copy is a broker's delivery
// of a message that the retry queue already stores. The failure of a copy is not counted, because the stored message
// has its own schedule. The delivered ID is the one in w.record, with which the message has arrived. The message's row
// can have another ID.

// storeWriter makes the writes of [Stage]: failure counts, delayed retries and dead messages. The writes that follow
// a failure continue after the delivery's context is canceled. Those of writeBehind and countBeforeStart precede the
// handler, and use a context that their caller can cancel.
type storeWriter struct {
	*job
	holder *holder
}

// A writtenFailure is a failure after its writes, with the final decision about it.
type writtenFailure struct {
	failedDelivery
	disposition
	record      identity.Record // as it was written
	rowID       string          // set if the message is stored
	hasRandomID bool            // record has a generated ID that a redelivery would not get
}

// withFreeID calls write for r. If a different message has the row with that ID, the store returns
// [delivery.ErrIDTaken] instead of replacing the row. withFreeID then repeats the write with a separate row. It
// returns the last record.
func withFreeID(r identity.Record, write func(r identity.Record, idChanged bool) error) (identity.Record, error) {
	idChanged := false
	for {
		err := write(r, idChanged)
		if !errors.Is(err, delivery.ErrIDTaken) {
			return r, err
		}

		r = r.InSeparateRow(err)
		idChanged = true
	}
}

// storeFailure makes the writes that [decide] requires for f. It decides again once the store has returned the count.
// It returns [inbox.ErrInFlight] if another delivery has taken over the message, and will record its own outcome.
func (w storeWriter) storeFailure(r identity.Record, f failedDelivery) (writtenFailure, error) {
	res, err := w.countFailure(r, f)
	if err == nil && res.action == markDead {
		res, err = w.bury(res)
	}

	if errors.Is(err, identity.ErrCompensated) {
		return w.resolveAsCompensated(res, err)
	}
	if errors.Is(err, delivery.ErrConflict) {
		res.action = ackDuplicate
		return res, w.skipConflict(res.record)
	}
	return res, err
}

// countFailure records the failure, and returns the decision for the resulting count. If the write to the retry queue
// fails or is unsupported, countFailure drops that error, which postpone logs where necessary. The failure is then only
// counted, and the message stays in its source.
func (w storeWriter) countFailure(r identity.Record, f failedDelivery) (writtenFailure, error) {
	d := decide(w.policy, f)
	if d.useRetryQueue {
		res, err := w.postpone(r, f)
		if err == nil {
			return res, nil
		}
		if errors.Is(err, delivery.ErrConflict) {
			return res, err
		}
		if d.count == countAttempt && errors.Is(err, inbox.ErrInFlight) {
			return res, err // another delivery has taken over
		}

		f.retryQueueFailed = true
		d = decide(w.policy, f)
	}

	if d.count != countAttempt {
		return writtenFailure{failedDelivery: f, disposition: d, record: r}, nil
	}

	var attempts int
	err := w.writeCount(r, f, func(ctx context.Context, _ delivery.Postponed, details delivery.Details) (err error) {
		attempts, err = w.protocol.Fail(ctx, toInboxFailure(r, f.cause, f.alreadyCounted), details)
		return err
	})
	if errors.Is(err, delivery.ErrAlreadyStored) {
		return w.resolveAsCopy(r, f), nil
	}
	if err != nil {
		if !errors.Is(err, inbox.ErrInFlight) {
			w.logWriteFailure(err, "count", r.Key)
		}
		return writtenFailure{failedDelivery: f, disposition: decide(w.policy, f), record: r}, err
	}

	f.attempts = attempts
	f.alreadyCounted = true
	return writtenFailure{failedDelivery: f, disposition: decide(w.policy, f), record: r}, nil
}

// postpone counts the failure, and stores the message in the retry queue if the action for that count is retryLater.
// It then also resets the count of the delivered ID, and reports the retry to the log and to package routertest.
func (w storeWriter) postpone(r identity.Record, f failedDelivery) (res writtenFailure, err error) {
	// Only the store knows the new count, so it asks for the backoff inside its transaction.
	backoffAfter := func(attempts int) time.Duration {
		counted := f
		counted.attempts = attempts
		return w.jitteredBackoff(decide(w.policy, counted))
	}

	var attempts int
	var wait time.Duration
	r, err = withFreeID(r, func(r identity.Record, idChanged bool) error {
		if idChanged { // an earlier count was written under the previous ID
			f.alreadyCounted = false
		}

		return w.writeCount(r, f, func(ctx context.Context, p delivery.Postponed, details delivery.Details) (err error) {
			p.Payload = slices.Clone(p.Payload) // the subscriber may deliver these bytes again
			attempts, wait, err = w.protocol.Postpone(ctx, p, backoffAfter, details)
			return err
		})
	})
	if errors.Is(err, delivery.ErrAlreadyStored) {
		return w.resolveAsCopy(r, f), nil
	}
	if err != nil {
		if !errors.Is(err, inbox.ErrInFlight) && !errors.Is(err, delivery.ErrConflict) {
			w.logNotStored(err, r)
		}
		return writtenFailure{failedDelivery: f, record: r}, err
	}

	// Postpone has counted the failure if the decision before the write said so. That decision depends on f.attempts,
	// so it is read before f.attempts changes.
	f.alreadyCounted = decide(w.policy, f).count == countAttempt
	f.attempts = attempts

	res = writtenFailure{failedDelivery: f, disposition: decide(w.policy, f), record: r}
	if res.action != retryLater {
		return res, nil
	}
	if wait <= 0 { // the store has only counted the failure, so the delivery must not be acked
		res.retryQueueFailed = true
		res.disposition = decide(w.policy, res.failedDelivery)
		return res, nil
	}

	res.rowID = r.Key.MessageID
	w.resetCountOfDeliveredID(r)

	if step := testhook.In[testhook.Step](w.ctx); step != nil {
		step.Scheduled(r.Key.Consumer, r.Key.MessageID, wait)
	}
	w.logRetry(r, attempts, wait, f.cause)

	return res, nil
}

// writeCount prepares the store's arguments for f, a failure of r, and passes them to count, which makes the write. It
// repeats count while an inbox subscriber has leased the message's row. If the row stays leased, writeCount reverts the
// advance count.
func (w storeWriter) writeCount(
	r identity.Record,
	f failedDelivery,
	count func(context.Context, delivery.Postponed, delivery.Details) error,
) error {
	d := decide(w.policy, f)
	p := r.Delivery.ToPostponed(r.Key, r.Topic, r.Details)
	p.Error = f.cause.Error()
	r.Details.Tenant = r.Key.Tenant
	r.Details.Digest = r.Key.Digest

	// A message whose dead hook has failed would be dead otherwise, so it must not be dropped as ignored either.
	r.Details.FailedInHandler = r.Delivery.Verdict().FailedInside || f.kind == deadHookFailed

	// Counted tells the store not to increase the count, because the delivery is either already counted or no attempt.
	p.Counted = f.alreadyCounted || d.count != countAttempt

	// Let the store recognize a copy of a stored retry. It then returns ErrAlreadyStored instead of counting.
	if f.mayBeAckedAsCopy() {
		r.Details.BrokerMessage = &p
		r.Details.SkipsStored = !w.hasInboxSubscriber()
	}

	// Concurrent deliveries of the message can have added their own advance counts since this delivery was counted.
	// MaxReturnedCount keeps the store from returning more than this delivery's advance count, so that the other
	// deliveries do not use up its attempts.
	if f.alreadyCounted {
		r.Details.MaxReturnedCount = f.advanceCount
	}

	// Uncounted makes Postpone leave both the count and the history of attempts unchanged.
	r.Details.Uncounted = d.count != countAttempt

	// Grace and MinTotalBackoff make the store leave the count unchanged if this failure comes too soon after the first
	// one. Only the store knows when that first failure occurred.
	if d.uncountedInGrace {
		r.Details.Grace = w.policy.gracePeriod
	}
	if d.uncountedIfEarly {
		r.Details.MinTotalBackoff = w.policy.minTotalBackoff
	}

	err := w.holder.retryWhileRowLeased(func() error {
		return w.writeWithRetries(r.Key, func(ctx context.Context, _ *time.Timer) error {
			return count(ctx, p, r.Details)
		})
	})

	if err == nil && r.Key.MessageID == w.record.Key.MessageID {
		w.hasCountedID = true
	}

	// The row has stayed leased, so this delivery is a copy, whose advance count must not remain.
	if errors.Is(err, delivery.ErrRowLeased) && f.advanceCount > 0 {
		w.revertAdvanceCount()
	}

	return err
}

// resolveAsCopy returns the result of a failure that the store has not counted, because the delivery is a copy of a
// stored retry. It reverts any advance count.
func (w storeWriter) resolveAsCopy(r identity.Record, f failedDelivery) writtenFailure {
	f.isCopyOfStored = true
	d := decide(w.policy, f)
	if d.count == revertCount {
		w.writeOrLog("take back", func(ctx context.Context) error {
			const retainFirstCount = true // a count of 1 belongs to the stored message
			return w.protocol.Uncount(ctx, r.Key.Consumer, r.Key.MessageID, retainFirstCount)
		})
	}
	return writtenFailure{failedDelivery: f, disposition: d, record: r, rowID: r.Key.MessageID}
}

// writeWithRetries calls write with a context that outlives the delivery. It also passes the timer that cancels that
// context after failure.WriteTimeout, so that a dead hook can extend it.
//
// If a failure is not recorded, the handler runs again. writeWithRetries therefore repeats a write in two cases:
//
//   - The write has timed out while it waited for a connection.
//   - The write may have waited for a lock of the handler's abandoned statement. That is a statement that the handler
//     has canceled, but that MySQL or MariaDB is still running.
func (w storeWriter) writeWithRetries(key inbox.Key, write func(context.Context, *time.Timer) error) error {
	for {
		ctx, cancel := context.WithCancel(context.WithoutCancel(w.ctx))
		timeout := time.AfterFunc(failure.WriteTimeout, cancel)
		err := write(ctx, timeout)
		timerFired := !timeout.Stop()
		timedOut := timerFired && errors.Is(err, context.Canceled)
		cancel()

		mayBeBlocked := timedOut || waitedForLock(err)
		if mayBeBlocked && w.awaitAbandonedStatement() {
			logFailureWriteDelayed.LogRepeating(w.cfg.Logger, err, inboxkey.LogFields(key))
			continue
		}

		if !timedOut {
			return err
		}

		// A transaction that never began has only waited for a connection, and can be repeated.
		began := !errors.As(err, new(delivery.NotBegunError))

		// The timer has canceled the context. The error reports a timeout instead, because Watermill would take
		// context.Canceled for a shutdown.
		err = fmt.Errorf("%w after %s: %s", context.DeadlineExceeded, failure.WriteTimeout, err.Error())
		if began || w.mustStopWaiting() {
			return err
		}

		logFailureWriteDelayed.LogRepeating(w.cfg.Logger, err, inboxkey.LogFields(key))
	}
}

// awaitAbandonedStatement reports whether to repeat a write that the handler's abandoned statement may have blocked;
// see [delivery.Delivery.AbandonedBy]. It adds a short delay, because the connection's lock timeout may be zero.
func (w storeWriter) awaitAbandonedStatement() bool {
	if w.record.Delivery.AbandonedBy() == nil || w.mustStopWaiting() {
		return false
	}
	return timeutil.Sleep(context.WithoutCancel(w.ctx), blockedPollInterval, w.policy.Ending)
}

// jitteredBackoff returns the backoff of d. Under routertest, it has no jitter.
func (w storeWriter) jitteredBackoff(d disposition) time.Duration {
	if d.backoff <= 0 || testhook.In[testhook.Step](w.ctx) != nil {
		return d.backoff
	}
	return d.jitter.apply(d.backoff)
}

// bury stores the message as dead and runs the dead hook. It then reports the death in the delivery's outcome, the
// metrics and the log. If the store finds that the message is processed, the result's action is ackDuplicate instead.
//
// If the write fails, the redelivery waits for a backoff before it runs the handler. If the hook fails, the error is a
// [delivery.DeadHookError].
func (w storeWriter) bury(decided writtenFailure) (res writtenFailure, err error) {
	res = w.withoutHookIfKeyIsMissing(decided)
	if res.mayNeedGeneratedID {
		res = w.assignStorableID(res)
	}

	// A doubt is a reason to skip the dead hook. The stored error tells the operator why the hook has not run.
	if res.doubt != "" && w.cfg.OnDead != nil {
		res.cause = res.doubt.Explain(res.cause)
	}

	// The hook may call Number, which cannot read the failure count from the store, because Bury deletes that count.
	// resetNumber caches the number that Number returns.
	w.attempt.resetNumber(res.attempts)

	var row identity.Record
	var moved bool
	res.record, err = withFreeID(res.record, func(r identity.Record, idChanged bool) error {
		if idChanged { // an earlier count was written under the previous ID
			res.alreadyCounted = false
		}

		// The store rejects a dead row if the ID under which it would record the hook is processed.
		hookID := r.MessageKey().MessageID
		if res.despiteProcessedID {
			hookID = r.Key.MessageID
		}

		row = r.ForDeadHook(hookID)
		runsHook := res.hook == runHook && w.cfg.OnDead != nil
		if runsHook || res.doubt == delivery.DoubtSucceeded { // the message's duplicates must find its dead letter
			row, moved = row.UnderMessageID()
		}

		return w.writeDead(row, res)
	})

	// Only the store knows of an earlier delivery's success. It returns this error only for a write with a hook.
	if errors.Is(err, delivery.ErrHadSuccess) {
		decided.disposition = decided.withDoubt(delivery.DoubtSucceeded)
		return w.bury(decided)
	}
	if errors.Is(err, delivery.ErrConflict) { // storeFailure keeps the message under another ID
		return res, err
	}
	if errors.Is(err, delivery.ErrDuplicate) {
		inboxkey.ReportSkipped(w.msg, w.metrics, row.Key, delivery.First{}, w.cfg.Logger)
		w.resetCount(w.record.Key)
		res.action = ackDuplicate
		return res, nil
	}
	if err != nil {
		storeHasFailed := !errors.Is(err, inbox.ErrInFlight) && !errors.As(err, new(delivery.DeadHookError))
		if storeHasFailed {
			w.logNotStored(err, row)
			w.backoffs.beginUnacked(w.record.Key, w.policy.backoffBeyondLimit(res.attempts))
		}
		return res, err
	}

	res.rowID = row.Key.MessageID
	w.resetCountOfDeliveredID(row)
	row.Delivery.Conclude(delivery.Failed, res.cause)
	w.reportDead(row, res)

	// After a failure, the inbox subscriber would try to mark the former row as dead too.
	if moved {
		row.Delivery.Conclude(delivery.Duplicate, nil)
	}

	return res, nil
}

// writeDead stores row as dead. The store runs the dead hook, if there is one, in the same transaction.
func (w storeWriter) writeDead(row identity.Record, res writtenFailure) error {
	var hook delivery.DeadHook
	if res.hook == runHook {
		hook = w.cfg.OnDead
		row.Details.LimitHook = w.limitDeadHook
	}
	row.Details.NoHook = hook == nil
	row.Details.Tenant = row.Key.Tenant
	row.Details.Digest = row.Key.Digest

	timed := &timedHook{hook: hook}
	if hook != nil {
		row.Details.Hook = timed.call
	}

	err := w.writeWithRetries(row.Key, func(ctx context.Context, timeout *time.Timer) error {
		timed.txTimer = timeout
		return w.protocol.Bury(ctx, toInboxDead(row, res.cause, res.attempts), row.Details)
	})

	// If the hook has committed the transaction before it failed, the message is dead nevertheless.
	var hookErr delivery.DeadHookError
	if errors.As(err, &hookErr) && hookErr.Committed {
		about := inboxkey.LogFields(row.Key).Add(watermill.LogFields{"topic": row.Topic})
		logDeadHookCommittedAndFailed.Log(w.cfg.Logger, err, about)
		return nil
	}

	return err
}

// assignStorableID gives a generated ID to a message that cannot be decoded or has no valid ID, so that it can be
// stored as dead. Where possible, that ID is the same in each redelivery.
func (w storeWriter) assignStorableID(res writtenFailure) writtenFailure {
	r := res.record
	unreadable := delivery.UnreadableIn(w.ctx)
	undecoded := r.Delivery.Stored == nil && unreadable != nil
	if undecoded { // the message has no known ID, so its position determines the generated ID
		r.Key = inbox.Key{Consumer: r.Key.Consumer, MessageID: unreadable.Position}
		r.Details.UUID = ""
	}

	// If the dead hook fails, retryDeadHook must count that failure under the key that is chosen here. With
	// alreadyCounted, the store would not increase the count.
	res.alreadyCounted = false
	if !undecoded && identity.ValidID(r.Key.MessageID) { // only another part of the key is invalid
		return res
	}

	if !failure.IsInvalidMessage(res.cause) {
		res.cause = errors.Join(res.cause, r.Key.Validate())
	}

	// WithGeneratedID derives its result from the invalid ID, or chooses a random ID if there is none. A UUID that was
	// derived from a Kafka record's position is the same in each redelivery, so it can stand in for a missing ID.
	if r.Key.MessageID == "" && identity.HasDerivedUUID(r.BeforeMiddlewares.Message(w.ctx)) {
		r.Key.MessageID = r.BeforeMiddlewares.UUID
	}

	res.record = r.WithGeneratedID()
	res.hasRandomID = r.Key.MessageID == "" // retryDeadHook then deletes a count that no redelivery would find

	// If a middleware has filled in an empty UUID, the replay must have an empty one too. A MessageID function or
	// decorator that fills it in would otherwise keep the generated ID, and a duplicate would be processed beside it.
	if res.kind == changedID {
		res.record.Details.UUID = r.Details.UUID
	}

	// If the dead hook fails, the message waits in the retry queue. Invalid then tells its next delivery to retry only
	// the hook, and with which error.
	res.record.Details.Invalid = inbox.Clean(res.cause.Error(), pipeline.ShortErrorLength)
	return res
}

// limitDeadHook implements [delivery.Details.LimitHook]. Like a handler, the hook may query the pool
// directly, so its transaction must leave the spare connections free.
func (w storeWriter) limitDeadHook(ctx context.Context) context.Context {
	spare := 0
	if handler, ok := delivery.RouteIn(ctx).Handler.(delivery.HookedHandler); ok {
		spare = handler.SpareConnections()
	}

	request := w.hookLimit.Request(ctx, w.record.Key.Consumer, spare)
	request.Urgent = true // the delivery must not wait for its consumer's whole backlog
	return request
}

// writeBehind calls [storeapi.Failures.Behind] to store a message that has not failed. It returns the record as it was written,
// and the results of Behind.
//
// If the message is stored, writeBehind sets the delivery's outcome to blocked. The duplicate of a compensated message
// is skipped, and a conflict becomes dead. Both count as stored.
func (w storeWriter) writeBehind(
	ctx context.Context,
	r identity.Record,
	orderingKey string,
	queueing delivery.BehindOptions,
) (_ identity.Record, stored, hasCopy bool, err error) {
	current := r.Delivery

	// With AckIfStoredUnchanged, the delivery is acked if the inbox already stores the same message. A subscriber that
	// orders by key needs that for its redeliveries, because later messages with the key may have run since.
	//
	// Such a subscriber can also ack a Kafka record ahead of the committed offset. If the service then changes to
	// watermill-kafka, which Ordering.Partitioned identifies, it receives that record again. OnlyAheadOfOffset applies
	// AckIfStoredUnchanged to just those records.
	queueing.OnlyAheadOfOffset = !current.AckIfStoredUnchanged && current.Ordering.Partitioned
	queueing.AckIfStoredUnchanged = current.AckIfStoredUnchanged || queueing.OnlyAheadOfOffset

	r, err = withFreeID(r.WithOrigin(ctx), func(r identity.Record, _ bool) (err error) {
		r.Details.OrderingKey = orderingKey
		r.Details.Queueing = queueing
		r.Details.PassedOn = r.Details.PassedOn || current.Verdict().PassedOn

		stored, hasCopy, err = w.protocol.Behind(ctx, current.ToPostponed(r.Key, r.Topic, r.Details), r.Details)

		// If an inbox subscriber is delivering the message's row, the broker's copy is normally nacked. If a nack could
		// discard the copy, ErrIDTaken makes withFreeID store it in a separate row instead.
		nackMayDiscard := current.NearDeliveryLimit || current.NackDiscards != nil
		if queueing.AlwaysStore && nackMayDiscard && errors.Is(err, delivery.ErrRowLeased) {
			return delivery.ErrIDTaken
		}
		return err
	})

	if errors.Is(err, identity.ErrCompensated) {
		skipped, skipErr := w.skipIfCompensated(r)
		if skipped {
			return r, true, false, nil
		}
		return r, false, false, errors.Join(err, skipErr)
	}

	if errors.Is(err, delivery.ErrConflict) {
		err = w.skipConflict(r)
		return r, err == nil, false, err
	}

	if stored {
		current.Conclude(delivery.Blocked, nil)
	}

	return r, stored, hasCopy, err
}

// countBeforeStart counts the delivery as failed in advance if CountBeforeStart is set, and returns the new failure
// count, or 0 if it did not count. Store errors are ignored: if the database is unavailable, single.UnitOfWork waits for it
// later in this delivery.
//
// If the delivery is a copy of a stored message, countBeforeStart sets isCopy and does not count. The two share one
// count, so the stored message's next delivery could take the copy's advance count for a crash.
func (w storeWriter) countBeforeStart() (n int, isCopy bool) {
	if !w.countsBeforeStart() {
		return 0, false
	}

	r := &w.record
	details := delivery.Details{CountsInAdvance: true, Digest: r.Key.Digest}
	if r.Delivery.Stored == nil {
		p := r.Delivery.ToPostponed(r.Key, r.Topic, r.Details)
		details.BrokerMessage = &p
		details.SkipsStored = !w.hasInboxSubscriber()
	}

	const alreadyCounted = false
	advanceFailure := toInboxFailure(*r, errPresumedCrash, alreadyCounted)
	n, err := w.protocol.Fail(w.ctx, advanceFailure, details)
	if err != nil {
		isCopy = errors.Is(err, delivery.ErrAlreadyStored) || errors.Is(err, delivery.ErrRowLeased)
		return 0, isCopy
	}

	w.hasCountedID = true
	return n, false
}

// revertAdvanceCount reverts the advance count of countBeforeStart, for a delivery that has turned out to be no
// attempt.
func (w storeWriter) revertAdvanceCount() {
	key := w.record.Key
	w.writeOrLog("take back", func(ctx context.Context) error {
		const retainFirstCount = false
		return w.protocol.Uncount(ctx, key.Consumer, key.MessageID, retainFirstCount)
	})
}

// resetCount deletes the failure count of key.
func (w storeWriter) resetCount(key inbox.Key) {
	w.writeOrLog("forget", func(ctx context.Context) error {
		return w.protocol.Forget(ctx, key.Consumer, key.MessageID)
	})
}

// resetCountOfDeliveredID resets the failure count of the delivered ID, if the message is stored under another ID.
//
// The message's row has its own count. A leftover count would be charged to the next message with the delivered ID.
func (w storeWriter) resetCountOfDeliveredID(stored identity.Record) {
	// A different message has the row of the delivered ID, and the count is its own.
	if stored.Details.SecondPayload && !w.hasCountedID {
		return
	}

	if id := w.record.Key.MessageID; id != stored.Key.MessageID && identity.ValidID(id) {
		w.resetCount(w.record.Key)
	}
}

// deleteRetryRow deletes a row of the retry queue, so that it no longer blocks its ordering key.
func (w storeWriter) deleteRetryRow(key inbox.Key) {
	w.writeOrLog("retire", func(ctx context.Context) error {
		return w.protocol.Retire(ctx, key)
	})
}

// writeOrLog makes a write whose error is only logged. operation names the write in that log line.
func (w storeWriter) writeOrLog(operation string, write func(context.Context) error) {
	ctx, cancel := w.storeContext()
	defer cancel()

	err := write(ctx)
	w.logWriteFailure(err, operation, w.record.Key)
}

// reportDead counts a dead message in the metrics, and logs it. If a dead hook is set, the line gets further advice,
// which depends on whether a doubt has skipped the hook.
func (w storeWriter) reportDead(row identity.Record, res writtenFailure) {
	w.metrics.Dead.Add(context.WithoutCancel(w.ctx), 1, row.Key.Consumer)

	switch {
	case w.cfg.OnDead == nil, res.doubt == delivery.DoubtSucceeded:
	case res.doubt != "":
		res.deadLogLine.Remedy += " The dead hook did not run, so check whether the message needs a compensation before you discard it."
	case res.hook == runHook:
		res.deadLogLine.Remedy += " OnDead is set, so check its compensation before a replay."
	}

	about := inboxkey.LogFields(row.Key).Add(watermill.LogFields{"topic": row.Topic, "attempts": res.attempts})
	res.deadLogLine.Log(w.cfg.Logger, res.cause, about)
}

func (w storeWriter) logRetry(r identity.Record, attempts int, wait time.Duration, cause error) {
	logRetryScheduled.Log(w.cfg.Logger, inboxkey.LogFields(r.Key).Add(watermill.LogFields{
		"topic":       r.Topic,
		"attempts":    attempts,
		"next_try_in": wait.Round(time.Second / 10).String(),
		"next_try_at": time.Now().Add(wait).UTC().Format(time.RFC3339),
		"error":       inbox.Clean(cause.Error(), pipeline.ShortErrorLength),
	}))
}

// logNotStored logs that r could not be stored as retrying or dead.
func (w storeWriter) logNotStored(err error, r identity.Record) {
	if errors.Is(err, delivery.ErrRowLeased) { // the store works, and already has the message
		return
	}
	logFailedMessageNotStored.LogRepeating(w.cfg.Logger, err,
		inboxkey.LogFields(r.Key).Add(watermill.LogFields{"topic": r.Topic, "bytes": len(r.Delivery.Original.Payload)}))
}

func toInboxFailure(r identity.Record, cause error, counted bool) delivery.Failure {
	return delivery.Failure{
		Consumer:  r.Key.Consumer,
		MessageID: r.Key.MessageID,
		Topic:     r.Topic,
		Error:     cause.Error(),
		Counted:   counted,
	}
}

// toInboxDead returns the argument of the store's Bury for r. It copies the payload, because the subscriber may deliver
// its bytes again.
func toInboxDead(r identity.Record, cause error, attempts int) inbox.Dead {
	return inbox.Dead{
		Consumer:       r.Key.Consumer,
		MessageID:      r.Key.MessageID,
		Tenant:         r.Key.Tenant,
		IdempotencyKey: r.Key.IdempotencyKey,
		Topic:          r.Topic,
		Payload:        slices.Clone(r.Delivery.Original.Payload),
		Metadata:       r.Delivery.Original.Metadata,
		Error:          cause.Error(),
		Attempts:       attempts,
	}
}

// waitedForLock reports whether a write of the inbox store has failed because another transaction has locked the
// message. It knows only MySQL's lock timeout, because abandoned statements are tracked only there.
func waitedForLock(err error) bool {
	return errors.Is(err, delivery.ErrRowLocked) || dialect.MySQL.Classify(err) == dialect.LockTimeout
}
