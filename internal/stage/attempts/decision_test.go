package attempts

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TestB6_Decide is the specification of what a failed delivery means.
func TestB6_Decide(t *testing.T) {
	var (
		failed    = errors.New("failed")
		permanent = failure.Permanent(failed)
		throttled = &backoff.RetryAfterError{Duration: 2 * time.Hour}
		late      = fmt.Errorf("%w: %w", delivery.ErrAckDeadline, failed)
		outage    = fmt.Errorf("%w: %w", inbox.ErrStore, failed)
		spoiled   = failure.UnusableTx(outage)
		unusable  = failure.InvalidKey(inbox.ErrInvalidKey)

		schedule  = []time.Duration{time.Second, time.Minute}
		immediate = Policy{MaxAttempts: 3}
		held      = Policy{MaxAttempts: 3, Pauses: schedule, Longest: time.Hour}
		aside     = Policy{MaxAttempts: 3, Pauses: schedule, Longest: time.Hour, Aside: true}
		unlimited = Policy{MaxAttempts: -1, Pauses: schedule}
	)

	for _, test := range []struct {
		rule    string
		policy  Policy
		crowded <-chan struct{}
		failure failedDelivery
		want    disposition
	}{
		// Failures that count as attempts.
		{
			rule:    "without a schedule, a failure is nacked",
			policy:  immediate,
			failure: failedDelivery{cause: failed, attempts: 1},
			want:    disposition{action: nack, count: countAttempt},
		},
		{
			rule:    "with a schedule, the delivery is held",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 1},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: time.Second,
				jitter:  symmetricJitter,
			},
		},
		{
			rule:    "with Aside, the message is retried from the inbox",
			policy:  aside,
			failure: failedDelivery{cause: failed, attempts: 2},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       time.Minute,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "the last delay repeats",
			policy:  unlimited,
			failure: failedDelivery{cause: failed, attempts: 100},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: time.Minute,
				jitter:  symmetricJitter,
			},
		},
		{
			rule:    "a held delivery that delays others moves to the retry queue",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 1, alreadyCounted: true, delaysOthers: true},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       time.Second,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "the last attempt is dead",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 3},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        runHook,
				deadLogLine: logDeadAfterAttempts,
			},
		},
		{
			rule:    "a permanent error is dead at once",
			policy:  aside,
			failure: failedDelivery{cause: permanent, attempts: 1},
			want: disposition{
				action:        markDead,
				count:         countAttempt,
				useRetryQueue: true,
				hook:          runHook,
				deadLogLine:   logDeadPermanently,
			},
		},

		// Failures that the store excuses if they come too soon.
		{
			rule:    "a requested delay replaces the schedule, up to Longest",
			policy:  aside,
			failure: failedDelivery{cause: throttled, attempts: 1},
			want: disposition{
				action:           retryLater,
				count:            countAttempt,
				useRetryQueue:    true,
				uncountedInGrace: true,
				backoff:          time.Hour,
				jitter:           upwardJitter,
			},
		},
		{
			rule:    "without Longest, a requested delay is ignored",
			policy:  unlimited,
			failure: failedDelivery{cause: throttled, attempts: 1},
			want: disposition{
				action:           holdUnacked,
				count:            countAttempt,
				uncountedInGrace: true,
				backoff:          time.Second,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "the grace period applies once per delivery",
			policy:  held,
			failure: failedDelivery{cause: throttled, attempts: 1, alreadyCounted: true, delaysOthers: true},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       time.Hour,
				jitter:        upwardJitter,
			},
		},
		{
			rule:    "a message that stays unacked can return early",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 1, mustStayUnacked: true},
			want: disposition{
				action:           holdUnacked,
				count:            countAttempt,
				uncountedIfEarly: true,
				backoff:          time.Second,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "so can a message that the retry queue has not taken",
			policy:  aside,
			failure: failedDelivery{cause: failed, attempts: 1, retryQueueFailed: true},
			want: disposition{
				action:           holdUnacked,
				count:            countAttempt,
				uncountedIfEarly: true,
				backoff:          time.Second,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "so can a message whose ack is late",
			policy:  aside,
			failure: failedDelivery{cause: late, attempts: 1},
			want: disposition{
				action:           retryLater,
				count:            countAttempt,
				useRetryQueue:    true,
				uncountedIfEarly: true,
				backoff:          time.Second,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "under CountBeforeStart, an earlier count can be that of a duplicate",
			policy:  aside,
			failure: failedDelivery{cause: failed, attempts: 2, alreadyCounted: true, advanceCount: 2},
			want: disposition{
				action:           retryLater,
				count:            countAttempt,
				useRetryQueue:    true,
				uncountedIfEarly: true,
				backoff:          time.Minute,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "a duplicate can overtake a held message that moves to the retry queue",
			policy:  Policy{MaxAttempts: 3, Pauses: schedule, Aside: true},
			crowded: make(chan struct{}),
			failure: failedDelivery{cause: failed, attempts: 1},
			want: disposition{
				action:           retryLater,
				count:            countAttempt,
				useRetryQueue:    true,
				uncountedIfEarly: true,
				backoff:          time.Second,
				jitter:           symmetricJitter,
			},
		},
		{
			rule:    "a failure that is already written is not excused again",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 1, mustStayUnacked: true, alreadyCounted: true},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: time.Second,
				jitter:  symmetricJitter,
			},
		},

		// Failures that do not count.
		{
			rule:    "a duplicate is acked",
			policy:  aside,
			failure: failedDelivery{cause: permanent, attempts: 3, isDuplicate: true},
			want:    disposition{action: ackDuplicate},
		},
		{
			rule:    "a message without a valid consumer is nacked",
			policy:  aside,
			failure: failedDelivery{cause: failed, hasInvalidKey: true},
			want:    disposition{action: nack},
		},
		{
			rule:    "an outage is nacked",
			policy:  aside,
			failure: failedDelivery{cause: outage, attempts: 3},
			want:    disposition{action: nack},
		},
		{
			rule:    "an outage reverts CountBeforeStart",
			policy:  aside,
			failure: failedDelivery{cause: outage, alreadyCounted: true},
			want:    disposition{action: nack, count: revertCount},
		},
		{
			rule:    "an interrupted rerun of a processed message is acked",
			policy:  aside,
			failure: failedDelivery{cause: inbox.ErrInterrupted, alreadyCounted: true, isDuplicate: true},
			want:    disposition{action: ackDuplicate, count: revertCount},
		},
		{
			rule:    "an outage does not make an invalid message dead",
			policy:  aside,
			failure: failedDelivery{cause: outage, hasInvalidID: true, hasInvalidKey: true},
			want:    disposition{action: nack},
		},
		{
			rule:    "a handler's nack is held",
			policy:  held,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 2},
			want:    disposition{action: holdUnacked, backoff: time.Minute},
		},
		{
			rule:    "with Aside, a handler's nack is retried from the inbox",
			policy:  aside,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 1},
			want: disposition{
				action:        retryLater,
				useRetryQueue: true,
				backoff:       time.Second,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "a nacked retry keeps its row",
			policy:  held,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 1, source: fromRetryQueue},
			want: disposition{
				action:        retryLater,
				useRetryQueue: true,
				backoff:       time.Second,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "a nacked retry is never held",
			policy:  held,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 1, source: fromRetryQueue, retryQueueFailed: true},
			want:    disposition{action: nack},
		},
		{
			rule:    "the inbox subscriber delays a nacked accepted message",
			policy:  aside,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 1, source: fromAccept},
			want:    disposition{action: nack},
		},
		{
			rule:    "after a nack that has reached the broker, the next delivery waits",
			policy:  aside,
			failure: failedDelivery{cause: pipeline.ErrNacked, nacks: 1, nackSent: true},
			want:    disposition{action: nack, backoff: time.Second},
		},
		{
			rule:    "after a spoiled transaction, the next delivery waits",
			policy:  aside,
			failure: failedDelivery{cause: spoiled, nacks: 1},
			want:    disposition{action: nack, backoff: time.Second},
		},

		// Lost leases. They are marked as counted, so the store only records their error.
		{
			rule:    "the first lost lease is nacked",
			policy:  aside,
			failure: failedDelivery{kind: leaseLost, lostLeases: 1, alreadyCounted: true},
			want:    disposition{action: nack},
		},
		{
			rule:    "the second is recorded, and backs off",
			policy:  aside,
			failure: failedDelivery{kind: leaseLost, lostLeases: 2, alreadyCounted: true},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       time.Second,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "lost leases make no message dead",
			policy:  held,
			failure: failedDelivery{kind: leaseLost, lostLeases: 100, attempts: 3, alreadyCounted: true},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: 5 * time.Minute,
				jitter:  symmetricJitter,
			},
		},
		{
			rule:    "an accepted message waits in its next delivery",
			policy:  aside,
			failure: failedDelivery{kind: leaseLost, lostLeases: 3, alreadyCounted: true, source: fromAccept},
			want:    disposition{action: nack, count: countAttempt, backoff: time.Minute, jitter: symmetricJitter},
		},
		{
			rule:    "a record must not use up the only attempt of CountBeforeStart",
			policy:  Policy{MaxAttempts: 1, CountBeforeStart: true},
			failure: failedDelivery{kind: leaseLost, lostLeases: 2, alreadyCounted: true},
			want:    disposition{action: holdUnacked, backoff: time.Second, jitter: symmetricJitter},
		},

		// A broker's copy of a stored retry leaves the schedule alone.
		{
			rule:    "a failed copy does not count, even in the last attempt",
			policy:  aside,
			failure: failedDelivery{cause: failed, attempts: 3, isCopyOfStored: true},
			want:    disposition{action: ackCopy},
		},
		{
			rule:    "a copy that was counted in advance",
			policy:  aside,
			failure: failedDelivery{cause: failed, alreadyCounted: true, advanceCount: 2, isCopyOfStored: true},
			want:    disposition{action: ackCopy, count: revertCount},
		},
		{
			rule:    "a copy that loses its lease",
			policy:  aside,
			failure: failedDelivery{kind: leaseLost, lostLeases: 2, alreadyCounted: true, isCopyOfStored: true},
			want:    disposition{action: ackCopy},
		},
		{
			rule:    "a permanent error of a copy ends the message",
			policy:  aside,
			failure: failedDelivery{cause: permanent, attempts: 1, isCopyOfStored: true},
			want: disposition{
				action:        markDead,
				count:         countAttempt,
				useRetryQueue: true,
				hook:          runHook,
				deadLogLine:   logDeadPermanently,
			},
		},

		// Messages that are dead without further attempts.
		{
			rule:    "an invalid key",
			policy:  aside,
			failure: failedDelivery{cause: unusable, hasInvalidKey: true},
			want: disposition{
				action:             markDead,
				hook:               runHook,
				mayNeedGeneratedID: true,
				deadLogLine:        logDeadInvalid,
			},
		},
		{
			rule:    "an invalid ID, whatever the error",
			policy:  aside,
			failure: failedDelivery{cause: failed, hasInvalidID: true, hasInvalidKey: true},
			want: disposition{
				action:             markDead,
				hook:               runHook,
				mayNeedGeneratedID: true,
				deadLogLine:        logDeadInvalid,
			},
		},
		{
			rule:    "the retry of an invalid message's hook",
			policy:  aside,
			failure: failedDelivery{kind: invalidMessage, cause: failed},
			want: disposition{
				action:             markDead,
				hook:               runHook,
				mayNeedGeneratedID: true,
				deadLogLine:        logDeadInvalid,
			},
		},
		{
			rule:    "a crash in the last attempt under CountBeforeStart",
			policy:  aside,
			failure: failedDelivery{kind: crashedLastAttempt, cause: errPresumedCrash, alreadyCounted: true},
			want:    disposition{action: markDead, hook: skipHook, doubt: delivery.DoubtCrashed, deadLogLine: logDeadAfterCrashes},
		},
		{
			rule:    "a stored message in a poison queue",
			policy:  aside,
			failure: failedDelivery{kind: sentToPoisonQueue, cause: errSwallowed},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        runHook,
				deadLogLine: logDeadSwallowed,
			},
		},
		{
			rule:    "a swallowed error may be harmless, so it runs no hook",
			policy:  aside,
			failure: failedDelivery{kind: swallowedByMiddleware, cause: errSwallowed},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        skipHook,
				doubt:       delivery.DoubtSwallowed,
				deadLogLine: logDeadSwallowed,
			},
		},
		{
			rule:    "a changed ID runs no hook, and is stored even if its delivered ID is processed",
			policy:  aside,
			failure: failedDelivery{kind: changedID, cause: failed},
			want:    disposition{action: markDead, hook: skipHook, despiteProcessedID: true, deadLogLine: logDeadIDChanged},
		},
		{
			rule:    "a failure after the commit runs no hook, because the message is processed",
			policy:  aside,
			failure: failedDelivery{kind: failedAfterCommit, cause: failed},
			want:    disposition{action: markDead, hook: skipHook, despiteProcessedID: true, deadLogLine: logDeadAfterCommit},
		},
		{
			rule:    "a failure after an early ack runs no hook, because an outer retry can still succeed",
			policy:  aside,
			failure: failedDelivery{kind: ackedEarly, cause: failed},
			want:    disposition{action: markDead, hook: skipHook, deadLogLine: logDeadAckedEarly},
		},
		{
			rule:    "a dropped retry may be filtered, so it runs no hook",
			policy:  aside,
			failure: failedDelivery{kind: droppedByMiddleware, cause: errDropped},
			want:    disposition{action: markDead, hook: skipHook, deadLogLine: logDeadSwallowed},
		},
		{
			rule:    "a message that cqrs ignores has not failed again, so it runs no hook",
			policy:  aside,
			failure: failedDelivery{kind: ignoredByCQRS, cause: delivery.ErrIgnored},
			want:    disposition{action: markDead, hook: skipHook, deadLogLine: logDeadIgnored},
		},
		{
			rule:    "a reused ID may be a duplicate, so it runs no hook",
			policy:  aside,
			failure: failedDelivery{kind: reusedID, cause: failed},
			want:    disposition{action: markDead, hook: skipHook, deadLogLine: deadReusedLine()},
		},

		// The library's own doubt runs no hook. It records none either, so a failure after a replay runs the hook.
		{
			rule:    "expired leases",
			policy:  aside,
			failure: failedDelivery{kind: tooManyExpiredLeases, cause: delivery.ExpiredLeasesError(5)},
			want: disposition{
				action:      markDead,
				hook:        skipHook,
				doubt:       delivery.DoubtExpired,
				deadLogLine: logDeadAfterCrashes,
			},
		},
		{
			rule:    "a success in an unusable transaction is retried like a failure",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 1, runDoubt: delivery.DoubtReturnedNil},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: time.Second,
				jitter:  symmetricJitter,
			},
		},
		{
			rule:    "a success in an unusable transaction in the last attempt",
			policy:  held,
			failure: failedDelivery{cause: failed, attempts: 3, runDoubt: delivery.DoubtReturnedNil},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        skipHook,
				doubt:       delivery.DoubtReturnedNil,
				deadLogLine: logDeadAfterAttempts,
			},
		},
		{
			rule:    "the same, if its error is classified as permanent",
			policy:  held,
			failure: failedDelivery{cause: permanent, attempts: 1, runDoubt: delivery.DoubtReturnedNil},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        skipHook,
				doubt:       delivery.DoubtReturnedNil,
				deadLogLine: logDeadPermanently,
			},
		},
		{
			rule:   "the same, if a middleware swallows its error",
			policy: aside,
			failure: failedDelivery{
				kind:     sentToPoisonQueue,
				cause:    errSwallowed,
				runDoubt: delivery.DoubtReturnedNil,
			},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        skipHook,
				doubt:       delivery.DoubtReturnedNil,
				deadLogLine: logDeadSwallowed,
			},
		},
		{
			rule:    "a commit that a deferred constraint rejects is no doubt",
			policy:  held,
			failure: failedDelivery{cause: &uow.OpError{Op: "commit", Err: failed}, attempts: 3},
			want: disposition{
				action:      markDead,
				count:       countAttempt,
				hook:        runHook,
				deadLogLine: logDeadAfterAttempts,
			},
		},
		{
			rule:    "a changed ID is dead immediately, without the hook",
			policy:  aside,
			failure: failedDelivery{kind: changedID, cause: failed},
			want:    disposition{action: markDead, hook: skipHook, despiteProcessedID: true, deadLogLine: logDeadIDChanged},
		},
		{
			rule:    "a changed ID that was missing gets a generated one",
			policy:  aside,
			failure: failedDelivery{kind: changedID, cause: failed, hasInvalidID: true},
			want: disposition{
				action:             markDead,
				hook:               skipHook,
				mayNeedGeneratedID: true,
				despiteProcessedID: true,
				deadLogLine:        logDeadIDChanged,
			},
		},

		// A failed dead hook has no attempt limit.
		{
			rule:    "a failed hook is held",
			policy:  held,
			failure: failedDelivery{kind: deadHookFailed, cause: permanent, attempts: 3},
			want: disposition{
				action:  holdUnacked,
				count:   countAttempt,
				backoff: time.Minute,
				jitter:  symmetricJitter,
			},
		},
		{
			rule:    "the failed hook of a stored message keeps its row",
			policy:  held,
			failure: failedDelivery{kind: deadHookFailed, cause: failed, attempts: 3, source: fromAccept},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       time.Minute,
				jitter:        symmetricJitter,
			},
		},
		{
			rule:    "the backoff of a failed hook has a limit",
			policy:  aside,
			failure: failedDelivery{kind: deadHookFailed, cause: failed, attempts: 100},
			want: disposition{
				action:        retryLater,
				count:         countAttempt,
				useRetryQueue: true,
				backoff:       5 * time.Minute,
				jitter:        symmetricJitter,
			},
		},
	} {
		t.Run(test.rule, func(t *testing.T) {
			require.Equal(t, test.want, decide(deliveryPolicy{Policy: test.policy, crowded: test.crowded}, test.failure))
		})
	}
}
