package middleware

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TestB6_Decide is the specification of what a failed delivery means.
func TestB6_Decide(t *testing.T) {
	var (
		failed    = errors.New("failed")
		permanent = Permanent(failed)
		throttled = &backoff.RetryAfterError{Duration: 2 * time.Hour}
		late      = fmt.Errorf("%w: %w", delivery.ErrAckDeadline, failed)
		outage    = fmt.Errorf("%w: %w", inbox.ErrStore, failed)
		spoiled   = unusableTxError{outage}
		unusable  = invalidKeyError{inbox.ErrInvalidKey}

		schedule  = []time.Duration{time.Second, time.Minute}
		immediate = RetryPolicy{MaxAttempts: 3}
		held      = RetryPolicy{MaxAttempts: 3, Pauses: schedule, Longest: time.Hour}
		aside     = RetryPolicy{MaxAttempts: 3, Pauses: schedule, Longest: time.Hour, Aside: true}
		unlimited = RetryPolicy{MaxAttempts: -1, Pauses: schedule}
	)

	for _, test := range []struct {
		rule    string
		policy  RetryPolicy
		failure failure
		want    disposition
	}{
		// Failures that count as attempts.
		{"without a schedule, a failure is nacked", immediate, failure{cause: failed, attempts: 1},
			disposition{action: nack, count: countAttempt}},
		{"with a schedule, the delivery is held", held, failure{cause: failed, attempts: 1},
			disposition{action: holdUnacked, count: countAttempt, backoff: time.Second, jitter: symmetricJitter}},
		{"with Aside, the message is retried from the inbox", aside, failure{cause: failed, attempts: 2},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Minute, jitter: symmetricJitter}},
		{"the last delay repeats", unlimited, failure{cause: failed, attempts: 100},
			disposition{action: holdUnacked, count: countAttempt, backoff: time.Minute, jitter: symmetricJitter}},
		{"a held delivery that delays others moves to the retry queue", held, failure{cause: failed, attempts: 1, alreadyCounted: true, delaysOthers: true},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},
		{"a message without a source moves to the retry queue", held, failure{cause: failed, attempts: 1, source: fromFinishedRow},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},
		{"the last attempt is dead", held, failure{cause: failed, attempts: 3},
			disposition{action: markDead, count: countAttempt, hook: runHook, deadLogLine: logDeadAfterAttempts}},
		{"a permanent error is dead at once", aside, failure{cause: permanent, attempts: 1},
			disposition{action: markDead, count: countAttempt, useRetryQueue: true, hook: runHook, deadLogLine: logDeadPermanently}},
		{"a message that may be processed is dead without compensation", immediate, failure{cause: failed, attempts: 3, mayBeProcessed: true},
			disposition{action: markDead, count: countAttempt, hook: recordHookAsDone, deadLogLine: logDeadAfterAttempts}},

		// Failures that the store excuses if they come too soon.
		{"a requested delay replaces the schedule, up to Longest", aside, failure{cause: throttled, attempts: 1},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, uncountedInGrace: true, backoff: time.Hour, jitter: upwardJitter}},
		{"without Longest, a requested delay is ignored", unlimited, failure{cause: throttled, attempts: 1},
			disposition{action: holdUnacked, count: countAttempt, uncountedInGrace: true, backoff: time.Second, jitter: symmetricJitter}},
		{"the grace period applies once per delivery", held, failure{cause: throttled, attempts: 1, alreadyCounted: true, delaysOthers: true},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Hour, jitter: upwardJitter}},
		{"a message that stays unacked can return early", held, failure{cause: failed, attempts: 1, mustStayUnacked: true},
			disposition{action: holdUnacked, count: countAttempt, uncountedIfEarly: true, backoff: time.Second, jitter: symmetricJitter}},
		{"so can a message that the retry queue has not taken", aside, failure{cause: failed, attempts: 1, retryQueueFailed: true},
			disposition{action: holdUnacked, count: countAttempt, uncountedIfEarly: true, backoff: time.Second, jitter: symmetricJitter}},
		{"so can a message whose ack is late", aside, failure{cause: late, attempts: 1},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, uncountedIfEarly: true, backoff: time.Second, jitter: symmetricJitter}},
		{"under CountBeforeStart, an earlier count can be that of a duplicate", aside, failure{cause: failed, attempts: 2, alreadyCounted: true, advanceCount: 2},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, uncountedIfEarly: true, backoff: time.Minute, jitter: symmetricJitter}},
		{"a duplicate can overtake a held message that moves to the retry queue", RetryPolicy{MaxAttempts: 3, Pauses: schedule, Aside: true, Crowded: make(chan struct{})}, failure{cause: failed, attempts: 1},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, uncountedIfEarly: true, backoff: time.Second, jitter: symmetricJitter}},
		{"a failure that is already written is not excused again", held, failure{cause: failed, attempts: 1, mustStayUnacked: true, alreadyCounted: true},
			disposition{action: holdUnacked, count: countAttempt, backoff: time.Second, jitter: symmetricJitter}},

		// Failures that do not count.
		{"a duplicate is acked", aside, failure{cause: permanent, attempts: 3, isDuplicate: true},
			disposition{action: ackDuplicate}},
		{"a message without a valid consumer is nacked", aside, failure{cause: failed, hasInvalidKey: true},
			disposition{action: nack}},
		{"an outage is nacked", aside, failure{cause: outage, attempts: 3},
			disposition{action: nack}},
		{"an outage reverts CountBeforeStart", aside, failure{cause: outage, alreadyCounted: true},
			disposition{action: nack, count: revertCount}},
		{"an interrupted rerun of a processed message is acked", aside, failure{cause: inbox.ErrInterrupted, alreadyCounted: true, isDuplicate: true},
			disposition{action: ackDuplicate, count: revertCount}},
		{"an outage does not make an invalid message dead", aside, failure{cause: outage, hasInvalidID: true, hasInvalidKey: true},
			disposition{action: nack}},
		{"a handler's nack is held", held, failure{cause: errNacked, nacks: 2},
			disposition{action: holdUnacked, backoff: time.Minute}},
		{"with Aside, a handler's nack is retried from the inbox", aside, failure{cause: errNacked, nacks: 1},
			disposition{action: retryLater, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},
		{"a nacked retry keeps its row", held, failure{cause: errNacked, nacks: 1, source: fromRetryQueue},
			disposition{action: retryLater, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},
		{"a nacked retry is never held", held, failure{cause: errNacked, nacks: 1, source: fromRetryQueue, retryQueueFailed: true},
			disposition{action: nack}},
		{"the inbox subscriber delays a nacked accepted message", aside, failure{cause: errNacked, nacks: 1, source: fromAccept},
			disposition{action: nack}},
		{"after a nack that has reached the broker, the next delivery waits", aside, failure{cause: errNacked, nacks: 1, nackSent: true},
			disposition{action: nack, backoff: time.Second}},
		{"after a spoiled transaction, the next delivery waits", aside, failure{cause: spoiled, nacks: 1},
			disposition{action: nack, backoff: time.Second}},
		{"an unfinished message is stored", immediate, failure{kind: unfinishedRemainder, cause: permanent},
			disposition{action: retryLater, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},

		// Lost leases. They are marked as counted, so the store only records their error.
		{"the first lost lease is nacked", aside, failure{kind: leaseLost, lostLeases: 1, alreadyCounted: true},
			disposition{action: nack}},
		{"the second is recorded, and backs off", aside, failure{kind: leaseLost, lostLeases: 2, alreadyCounted: true},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Second, jitter: symmetricJitter}},
		{"lost leases make no message dead", held, failure{kind: leaseLost, lostLeases: 100, attempts: 3, alreadyCounted: true},
			disposition{action: holdUnacked, count: countAttempt, backoff: 5 * time.Minute, jitter: symmetricJitter}},
		{"an accepted message waits in its next delivery", aside, failure{kind: leaseLost, lostLeases: 3, alreadyCounted: true, source: fromAccept},
			disposition{action: nack, count: countAttempt, backoff: time.Minute, jitter: symmetricJitter}},
		{"a record must not use up the only attempt of CountBeforeStart", RetryPolicy{MaxAttempts: 1, CountBeforeStart: true}, failure{kind: leaseLost, lostLeases: 2, alreadyCounted: true},
			disposition{action: holdUnacked, backoff: time.Second, jitter: symmetricJitter}},

		// A broker's copy of a stored retry leaves the schedule alone.
		{"a failed copy does not count, even in the last attempt", aside, failure{cause: failed, attempts: 3, isCopyOfStored: true},
			disposition{action: ackCopy}},
		{"a copy that was counted in advance", aside, failure{cause: failed, alreadyCounted: true, advanceCount: 2, isCopyOfStored: true},
			disposition{action: ackCopy, count: revertCount}},
		{"a copy that loses its lease", aside, failure{kind: leaseLost, lostLeases: 2, alreadyCounted: true, isCopyOfStored: true},
			disposition{action: ackCopy}},
		{"a permanent error of a copy ends the message", aside, failure{cause: permanent, attempts: 1, isCopyOfStored: true},
			disposition{action: markDead, count: countAttempt, useRetryQueue: true, hook: runHook, deadLogLine: logDeadPermanently}},

		// Messages that are dead without further attempts.
		{"an invalid key", aside, failure{cause: unusable, hasInvalidKey: true},
			disposition{action: markDead, hook: runHook, mayNeedGeneratedID: true, deadLogLine: logDeadInvalid}},
		{"an invalid ID, whatever the error", aside, failure{cause: failed, hasInvalidID: true, hasInvalidKey: true},
			disposition{action: markDead, hook: runHook, mayNeedGeneratedID: true, deadLogLine: logDeadInvalid}},
		{"the retry of an invalid message's hook", aside, failure{kind: invalidMessage, cause: failed},
			disposition{action: markDead, hook: runHook, mayNeedGeneratedID: true, deadLogLine: logDeadInvalid}},
		{"a crash in the last attempt under CountBeforeStart", aside, failure{kind: crashedLastAttempt, cause: errPresumedCrash, alreadyCounted: true},
			disposition{action: markDead, hook: runHook, deadLogLine: logDeadAfterCrashes}},
		{"a swallowed error of a stored message", aside, failure{kind: swallowedByMiddleware, cause: errSwallowed},
			disposition{action: markDead, count: countAttempt, hook: runHook, deadLogLine: logDeadSwallowed}},
		{"a dropped retry may be filtered, so it runs no hook", aside, failure{kind: droppedByMiddleware, cause: errDropped},
			disposition{action: markDead, hook: skipHook, deadLogLine: logDeadSwallowed}},
		{"a reused ID may be a duplicate, so it runs no hook", aside, failure{kind: reusedID, cause: failed},
			disposition{action: markDead, hook: skipHook, deadLogLine: deadReusedLine()}},

		// The library's own doubt runs no hook. It records none either, so a failure after a replay runs the hook.
		{"expired leases", aside, failure{kind: tooManyExpiredLeases, cause: delivery.ExpiredLeasesError(5)},
			disposition{action: markDead, hook: skipHook, doubt: delivery.DoubtExpired, deadLogLine: logDeadAfterCrashes}},
		{"a success in an unusable transaction is retried like a failure", held, failure{cause: failed, attempts: 1, runDoubt: delivery.DoubtUncommitted},
			disposition{action: holdUnacked, count: countAttempt, backoff: time.Second, jitter: symmetricJitter}},
		{"a success in an unusable transaction in the last attempt", held, failure{cause: failed, attempts: 3, runDoubt: delivery.DoubtUncommitted},
			disposition{action: markDead, count: countAttempt, hook: skipHook, doubt: delivery.DoubtUncommitted, deadLogLine: logDeadAfterAttempts}},
		{"the same, if its error is classified as permanent", held, failure{cause: permanent, attempts: 1, runDoubt: delivery.DoubtUncommitted},
			disposition{action: markDead, count: countAttempt, hook: skipHook, doubt: delivery.DoubtUncommitted, deadLogLine: logDeadPermanently}},
		{"the same, if a middleware swallows its error", aside, failure{kind: swallowedByMiddleware, cause: errSwallowed, runDoubt: delivery.DoubtUncommitted},
			disposition{action: markDead, count: countAttempt, hook: skipHook, doubt: delivery.DoubtUncommitted, deadLogLine: logDeadSwallowed}},
		{"a commit that a deferred constraint rejects is no doubt", held, failure{cause: &uow.OpError{Op: "commit", Err: failed}, attempts: 3},
			disposition{action: markDead, count: countAttempt, hook: runHook, deadLogLine: logDeadAfterAttempts}},
		{"a doubt does not enable the hook of a message that may be processed", aside, failure{kind: tooManyExpiredLeases, cause: failed, mayBeProcessed: true},
			disposition{action: markDead, hook: recordHookAsDone, deadLogLine: logDeadAfterCrashes}},

		// A failed dead hook has no attempt limit.
		{"a failed hook is held", held, failure{kind: deadHookFailed, cause: permanent, attempts: 3},
			disposition{action: holdUnacked, count: countAttempt, backoff: time.Minute, jitter: symmetricJitter}},
		{"the failed hook of a stored message keeps its row", held, failure{kind: deadHookFailed, cause: failed, attempts: 3, source: fromAccept},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: time.Minute, jitter: symmetricJitter}},
		{"the backoff of a failed hook has a limit", aside, failure{kind: deadHookFailed, cause: failed, attempts: 100},
			disposition{action: retryLater, count: countAttempt, useRetryQueue: true, backoff: 5 * time.Minute, jitter: symmetricJitter}},
	} {
		t.Run(test.rule, func(t *testing.T) {
			require.Equal(t, test.want, decide(deliveryPolicy{RetryPolicy: test.policy}, test.failure))
		})
	}
}
