package attempts

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// This file decides what a failed delivery means. It reads no state and writes none.
//
// Its terms:
//
//   - A delivery is held if it stays unacked in this process during its backoff.
//   - With the policy Aside, a broker's message waits in the retry queue instead of being held. A message that the
//     inbox has delivered can be rescheduled there without Aside.
//   - An advance count is the failure that CountBeforeStart records before the handler runs, in case of a crash.
//   - A copy is a broker's delivery of a message that the retry queue already stores.
//   - A doubt is a reason to suspect that the handler's work is done, or that the handler has not caused the
//     failure. The message is retried as usual, but becomes dead without the dead hook, whose compensation could be
//     wrong.

// A failedDelivery holds the facts about a failed delivery.
type failedDelivery struct {
	kind   failureKind
	cause  error
	source messageSource

	// attempts is the number of failed deliveries, including this delivery. It is 1 until the store has counted.
	attempts int
	// alreadyCounted is set if the store has already counted this delivery, for example with CountBeforeStart.
	alreadyCounted bool
	// advanceCount is the count that CountBeforeStart has given this delivery, or 0.
	advanceCount int
	// nacks is the number of uncounted failures that the handler has caused, including this failure.
	nacks int
	// lostLeases is the number of leases that the message has lost in this process, including this failure.
	lostLeases int

	hasInvalidID   bool // the message ID is missing or cannot be stored
	hasInvalidKey  bool // the ID or another field of the key is invalid, so the store rejects every write
	isDuplicate    bool // the message is processed, accepted or canceled
	isCopyOfStored bool // the retry queue already holds the message unchanged; see mayBeAckedAsCopy
	nackSent       bool // the handler's nack has reached the subscriber
	// runDoubt is set if the run's error does not show that the message has failed.
	runDoubt delivery.Doubt

	mustStayUnacked  bool // a held delivery cannot move to the retry queue
	delaysOthers     bool // a held delivery is delaying other messages
	retryQueueFailed bool
}

// A failureKind says how a delivery has failed.
type failureKind int

const (
	failedRun             failureKind = iota // the stages have returned the cause
	invalidMessage                           // the message is known to have no valid ID
	crashedLastAttempt                       // CountBeforeStart has counted the last attempt, which never finished
	tooManyExpiredLeases                     // too many leases of a stored message have expired
	sentToPoisonQueue                        // a poison queue has taken a stored message whose handler had failed
	swallowedByMiddleware                    // another middleware has acked a message whose handler had failed
	droppedByMiddleware                      // a middleware has acked a message that it passed on earlier; see errDropped
	ignoredByCQRS                            // a cqrs processor has ignored a message that had failed before
	changedID                                // a middleware has changed the ID, or split the message
	failedAfterCommit                        // the handler or a middleware has failed after the message's commit
	ackedEarly                               // the subscriber had an ack before the delivery failed
	reusedID                                 // a different message has the ID
	uncommittedSuccess                       // a leased handler has returned nil, but its success cannot commit
	deadHookFailed
	leaseLost // a leased handler has lost its lease while the database was available
)

// A messageSource holds the message while its delivery is unacked.
type messageSource int

const (
	fromBroker     messageSource = iota
	fromRetryQueue               // a row that was stored for a broker's message
	fromAccept                   // a row that was stored with Accept
)

// A disposition is the decision about a failure.
type disposition struct {
	action action
	count  countChange
	// useRetryQueue is set if the count goes through the retry queue, which stores the message in the same transaction
	// if the action is retryLater.
	useRetryQueue bool
	// uncountedInGrace and uncountedIfEarly keep the failure from counting as an attempt, if it comes too soon after
	// the first failure; see [delivery.Details.Grace] and [delivery.Details.MinTotalBackoff].
	uncountedInGrace, uncountedIfEarly bool

	backoff time.Duration // the backoff, without jitter
	jitter  jitter

	hook               hookMode
	doubt              delivery.Doubt // explains skipHook, unless the cause does
	mayNeedGeneratedID bool           // the message may need a generated ID
	despiteProcessedID bool           // a row with a generated ID is stored even if the ID of its message is processed
	deadLogLine        logline.Error  // reports the dead message
}

// An action is what happens to a failed delivery and its message.
type action int

const (
	nack         action = iota // return the message to its source; its next delivery waits out the backoff
	holdUnacked                // keep the delivery unacked during the backoff, and then run it again
	retryLater                 // store the message in the retry queue, and ack the delivery
	markDead                   // store the message as dead, and ack the delivery
	ackDuplicate               // ack the delivery, because the message is already processed
	ackCopy                    // ack the delivery; the stored message keeps its count and due time
)

// A countChange is what happens to the message's count of attempts.
type countChange int

const (
	noCount countChange = iota
	countAttempt
	revertCount // of CountBeforeStart
)

// A hookMode says whether the dead hook runs for a dead message.
type hookMode int

const (
	runHook  hookMode = iota
	skipHook          // the hook can still run if the message fails after a replay
)

// A jitter is the random variation of a backoff.
type jitter int

const (
	noJitter        jitter = iota
	symmetricJitter        // ±20%
	upwardJitter           // up to 20% more
)

// apply returns wait with a random jitter.
func (j jitter) apply(wait time.Duration) time.Duration {
	switch j {
	case symmetricJitter:
		return wait - wait/5 + rand.N(wait/5*2+1)
	case upwardJitter:
		return wait + rand.N(wait/5+1)
	default:
		return wait
	}
}

// decide returns the disposition of a failure. TestB6_Decide is its specification.
func decide(p deliveryPolicy, f failedDelivery) disposition {
	// The delivery is a copy of a message in the retry queue. Its failure must not change that message's count or due
	// time, so the copy is acked, and any advance count is reverted.
	if f.isCopyOfStored && f.mayBeAckedAsCopy() {
		if f.advanceCount > 0 {
			return disposition{action: ackCopy, count: revertCount}
		}
		return disposition{action: ackCopy}
	}

	switch f.kind {
	case crashedLastAttempt:
		return f.deadDisposition(logDeadAfterCrashes, noCount, runHook).withDoubt(delivery.DoubtCrashed)
	case tooManyExpiredLeases: // another message may have caused the crashes
		return f.deadDisposition(logDeadAfterCrashes, noCount, runHook).withDoubt(delivery.DoubtExpired)
	case sentToPoisonQueue:
		// The ack ends the retries of a stored message, so it is kept as dead instead of being lost.
		return f.deadDisposition(logDeadSwallowed, countAttempt, runHook)
	case swallowedByMiddleware:
		count := countAttempt
		if f.hasInvalidID { // no count can be stored under that ID
			count = noCount
		}
		return f.deadDisposition(logDeadSwallowed, count, runHook).withDoubt(delivery.DoubtSwallowed)
	case droppedByMiddleware:
		return f.deadDisposition(logDeadSwallowed, noCount, skipHook)
	case ignoredByCQRS:
		return f.deadDisposition(logDeadIgnored, noCount, skipHook)
	case changedID:
		d := f.deadDisposition(logDeadIDChanged, noCount, skipHook)
		d.despiteProcessedID = true
		return d
	case failedAfterCommit:
		d := f.deadDisposition(logDeadAfterCommit, noCount, skipHook)
		d.despiteProcessedID = true
		return d
	case ackedEarly:
		return f.deadDisposition(logDeadAckedEarly, noCount, skipHook)
	case reusedID:
		return f.deadDisposition(deadReusedLine(), noCount, skipHook)
	case uncommittedSuccess:
		// The doubt replaces the hook with a log line that says why it was skipped.
		f.runDoubt = delivery.DoubtSucceeded
		return f.deadDisposition(logDeadAfterSuccess, countAttempt, runHook)
	case deadHookFailed:
		// The message cannot become dead until its hook succeeds, so it is retried without a limit.
		prefersRetryQueue := p.Aside || f.source != fromBroker
		return withBackoffAction(disposition{
			count:         countAttempt,
			useRetryQueue: f.mayUseRetryQueue(prefersRetryQueue),
			backoff:       p.unlimitedBackoff(f.attempts),
			jitter:        symmetricJitter,
		})
	case leaseLost:
		return decideLostLease(p, f)
	case failedRun, invalidMessage: // decided below, together with the cause
	}

	// A message with an invalid ID becomes dead at its first failure, because no count can be stored under that ID. A
	// transient error, such as an outage, is no such failure.
	failedWithBadID := f.hasInvalidID && !inbox.Transient(f.cause)

	switch {
	case f.kind == invalidMessage, failure.IsInvalidMessage(f.cause), failedWithBadID:
		d := f.deadDisposition(logDeadInvalid, noCount, runHook)
		d.mayNeedGeneratedID = true
		return d
	case inbox.Transient(f.cause):
		return decideTransient(p, f)
	case f.hasInvalidKey: // the store would reject the count
		return disposition{action: nack}
	case f.isDuplicate:
		return disposition{action: ackDuplicate}
	}

	return decideAttempt(p, f)
}

// allowsExpiredLeases reports whether a stored message can run again after n expired leases. The limit is at least
// MinExpiredLeases even if MaxAttempts is lower, because a lease also expires if another message crashes the process.
func (p deliveryPolicy) allowsExpiredLeases(n int) bool {
	unlimited := p.MaxAttempts < 0
	return unlimited || n < max(p.MaxAttempts, delivery.MinExpiredLeases)
}

// decideAttempt decides about a failure that counts as an attempt.
func decideAttempt(p deliveryPolicy, f failedDelivery) (d disposition) {
	// A delay that the error requests takes precedence over the schedule in Pauses. Longest limits that delay, and 0
	// ignores it. The jitter only lengthens a requested delay, so that it does not bring the retry forward.
	requested := failure.RetryAfter(f.cause)
	switch {
	case failure.IsPermanent(f.cause):
		d = f.deadDisposition(logDeadPermanently, countAttempt, runHook)
	case p.MaxAttempts > 0 && f.attempts >= p.MaxAttempts:
		d = f.deadDisposition(logDeadAfterAttempts, countAttempt, runHook)
	case min(requested, p.Longest) > 0:
		d = disposition{count: countAttempt, backoff: min(requested, p.Longest), jitter: upwardJitter}
	case len(p.Pauses) > 0:
		d = disposition{count: countAttempt, backoff: p.scheduledBackoff(f.attempts), jitter: symmetricJitter}
	default:
		d = disposition{count: countAttempt}
	}

	d.useRetryQueue = f.mayUseRetryQueue(p.Aside)

	// An error that requests a retry delay does not count during the grace period, so that short requested delays do
	// not use up the attempts. A delivery that delays others has already written its failure, and is only moving to the
	// retry queue now, so the grace period does not apply again.
	d.uncountedInGrace = requested > 0 && !f.delaysOthers

	// A delivery has come early if an earlier failure's backoff had not elapsed. Counting it would make the message dead
	// before its schedule has ended.
	followsSchedule := len(p.Pauses) > 0 && requested == 0
	isWritten := f.alreadyCounted && f.advanceCount == 0 // an earlier write has decided whether this failure counts
	d.uncountedIfEarly = followsSchedule && !isWritten && f.mayHaveComeEarly(p, d.useRetryQueue)

	return withBackoffAction(d)
}

// mayHaveComeEarly reports whether the delivery may have come before an earlier failure's backoff had elapsed.
func (f failedDelivery) mayHaveComeEarly(p deliveryPolicy, useRetryQueue bool) bool {
	// The broker can move an unacked message to another process, which does not know the backoff.
	waitsUnacked := !useRetryQueue && (f.mustStayUnacked || f.retryQueueFailed)

	// The broker can deliver a duplicate while the original is not in the retry queue yet. The original may be held
	// until it delays others, or may have only its advance count, which makes this delivery's count exceed 1.
	mayOverlapOriginal := f.source == fromBroker && (p.crowded != nil || f.advanceCount > 1)

	// After a missed ack deadline, the broker redelivers the message immediately.
	return waitsUnacked || mayOverlapOriginal || errors.Is(f.cause, delivery.ErrAckDeadline)
}

// decideTransient decides about a failure that is no attempt, so any advance count is reverted. The action is nack
// unless the function sets another.
//
// The handler has caused such a failure if it has nacked the message or made its transaction unusable. The message
// then backs off, because its next delivery would probably end in the same way.
func decideTransient(p deliveryPolicy, f failedDelivery) (d disposition) {
	if f.alreadyCounted {
		d.count = revertCount
	}

	if f.isDuplicate {
		d.action = ackDuplicate
		return d
	}

	nacked := errors.Is(f.cause, pipeline.ErrNacked)
	causedByHandler := nacked || failure.IsUnusableTx(f.cause)
	if !causedByHandler || f.hasInvalidKey { // the retry queue cannot store a message with an invalid key
		return d
	}
	if f.source == fromAccept { // the inbox subscriber applies its MinRetry and MaxRetry instead
		return d
	}

	d.backoff = p.unlimitedBackoff(f.nacks)
	prefersRetryQueue := p.Aside || f.source != fromBroker
	switch {
	case !nacked || f.nackSent:
		// A rolled-back transaction must return to its subscriber immediately, and a nack that the
		// subscriber has received cannot be undone. The next delivery waits out the backoff.
	case f.mayUseRetryQueue(prefersRetryQueue):
		d.action = retryLater
		d.useRetryQueue = true
		d.jitter = symmetricJitter
	case f.source == fromBroker:
		d.action = holdUnacked
	default:
		// A stored message is never held, so one that cannot be rescheduled is nacked without a backoff.
		d.backoff = 0
	}

	return d
}

// decideLostLease decides about a leased handler that has lost its lease. The first loss only nacks the delivery. From
// the second, the message backs off, because each run repeats the handler's remote calls.
//
// A lost lease must not make a message dead. The caller therefore sets f.alreadyCounted, so that countAttempt records
// the error without increasing an existing count. A message without a failure record gets a count of 1.
func decideLostLease(p deliveryPolicy, f failedDelivery) disposition {
	if f.lostLeases < 2 {
		return disposition{action: nack}
	}

	d := disposition{count: countAttempt, backoff: p.unlimitedBackoff(f.lostLeases - 1), jitter: symmetricJitter}

	// With these settings, the next delivery would take a count of 1 for a crash in the only attempt, and mark the
	// message as dead. Nothing is recorded then.
	if p.CountBeforeStart && p.MaxAttempts == 1 {
		d.count = noCount
	}

	prefersRetryQueue := p.Aside || f.source != fromBroker

	// An accepted message has lost the lease on its row, so this delivery cannot reschedule it.
	d.useRetryQueue = f.source != fromAccept && f.mayUseRetryQueue(prefersRetryQueue)

	// Only a broker's delivery is held. A stored message that cannot be rescheduled is nacked.
	if !d.useRetryQueue && f.source != fromBroker {
		return d
	}

	return withBackoffAction(d)
}

// withBackoffAction returns d with the action that waits out d.backoff: in the retry queue if d.useRetryQueue is set,
// and otherwise unacked. Without a backoff, the action is unchanged.
func withBackoffAction(d disposition) disposition {
	switch {
	case d.backoff <= 0:
	case d.useRetryQueue:
		d.action = retryLater
	default:
		d.action = holdUnacked
	}
	return d
}

// mayBeAckedAsCopy reports whether the failure must not count if the retry queue already holds the same message. The
// broker has then only redelivered a copy, and the stored retry keeps its count and due time.
func (f failedDelivery) mayBeAckedAsCopy() bool {
	if f.source != fromBroker {
		return false
	}

	mayBeRetried := f.kind == failedRun && !failure.IsPermanent(f.cause)
	return f.kind == leaseLost || mayBeRetried
}

// mayUseRetryQueue reports whether the message may wait in the retry queue. preferred says whether the caller
// would send it there. Regardless of that, the message may wait there if holding it delays other messages. It never
// may after a write to the retry queue has failed.
func (f failedDelivery) mayUseRetryQueue(preferred bool) bool {
	return !f.retryQueueFailed && (preferred || f.delaysOthers)
}

// deadDisposition returns the decision to mark the message as dead and to log line. The dead hook typically compensates
// for the failure, which would be wrong if the handler's work is done. deadDisposition therefore overrides hook, so
// that the hook does not run, if the failure is in doubt.
func (f failedDelivery) deadDisposition(line logline.Error, count countChange, hook hookMode) disposition {
	d := disposition{action: markDead, count: count, hook: hook, mayNeedGeneratedID: f.hasInvalidID, deadLogLine: line}
	if f.runDoubt != "" {
		return d.withDoubt(f.runDoubt)
	}
	return d
}

// withDoubt skips the hook without recording it, so that it runs if the message fails after a replay. A disposition
// that already keeps the hook from running is unchanged.
func (d disposition) withDoubt(doubt delivery.Doubt) disposition {
	if d.hook == runHook {
		d.hook = skipHook
		d.doubt = doubt
	}
	return d
}
