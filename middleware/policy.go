package middleware

import (
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file classifies errors and computes backoffs. [Retry] consults it before each immediate
// retry. [DeadLetter] and [decide] consult it after the delivery has failed.
// Errors that RetryConfig.Permanent or router.Retry classify as permanent
// have already been marked with [Permanent] by then.

// ShouldRetry reports whether a failure should be retried in the process. It can be used as the
// ShouldRetry function of Watermill's Retry middleware.
//
// It returns false for [inbox.Transient] errors, after which the broker redelivers the message. It
// also returns false for errors that no retry can fix: a [Permanent] error, an invalid message ID
// or key, a message that cannot be decoded, or an expired ack deadline.
func ShouldRetry(params middleware.RetryParams) bool {
	err := params.Err
	if inbox.Transient(err) {
		return false
	}

	cannotBeFixed := isInvalidMessage(err) || IsPermanent(err) || errors.Is(err, delivery.ErrAckDeadline)
	return !cannotBeFixed
}

// ShouldDeadLetter reports whether a message that failed with err belongs in the dead-letter topic.
// It can be used as the filter of Watermill's PoisonQueueWithFilter.
//
// It returns false for [inbox.Transient] errors, and if the handler has exceeded the subscriber's
// ack deadline. After that deadline, the broker redelivers the message even if it is acked, so
// every delivery would add a copy to the dead-letter topic.
//
// It also returns false at shutdown. That includes an unwrapped context.Canceled from a middleware,
// because Watermill's Retry returns it in place of the handler's error.
//
// A poison queue sees only the error. Set the ShouldRetry field of Watermill's Retry to [ShouldRetry],
// so that Retry does not replace a database outage with a timeout. A circuit breaker's rejections
// reach a poison queue outside the breaker even during an outage. [DeadLetter] has neither limit.
func ShouldDeadLetter(err error) bool { return isDeadLetterFailure(err) && !pipeline.IsBareCancel(err) }

// isDeadLetterFailure is the filter of [DeadLetter]. Unlike [ShouldDeadLetter], it accepts a bare context.Canceled.
// [Interrupted] has already made the errors of a canceled delivery transient, so any other cancellation is a real
// failure.
func isDeadLetterFailure(err error) bool {
	return !inbox.Transient(err) && !errors.Is(err, delivery.ErrAckDeadline)
}

// Permanent marks err as an error that no retry can fix. A message that fails with it is
// dead-lettered immediately, without retries.
//
// The result has the same text as err and matches it in [errors.Is]. Permanent(nil) returns nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}

	// Watermill's Retry would drop the mark that is added below if it found a backoff.PermanentError inside.
	var foreign *backoff.PermanentError
	if errors.As(err, &foreign) {
		err = hiddenPermanentError{err}
	}
	return permanentError{err}
}

// IsPermanent reports whether err, or an error that it wraps, was marked by [Permanent] or
// [backoff.Permanent].
func IsPermanent(err error) bool {
	var own permanentError
	var foreign *backoff.PermanentError
	return errors.As(err, &own) || errors.As(err, &foreign)
}

// permanentError is the mark that [Permanent] adds.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// hiddenPermanentError hides a backoff.PermanentError from errors.As. Watermill's Retry would otherwise return
// only the error inside it and drop all wrappers around it.
type hiddenPermanentError struct{ error }

// Is and As replace an Unwrap method, through which errors.As would find the hidden error. They pass on every query
// except the one for a backoff.PermanentError.
func (u hiddenPermanentError) Is(target error) bool { return errors.Is(u.error, target) }

func (u hiddenPermanentError) As(target any) bool {
	_, seeksPermanent := target.(**backoff.PermanentError)
	return !seeksPermanent && errors.As(u.error, target)
}

// RetryPolicy determines what [Attempts] does after a delivery has failed. With the zero value, the
// delivery is nacked without backoff, and the message is dead after [AttemptsConfig.Max] failed
// deliveries.
type RetryPolicy struct {
	// MaxAttempts is the number of failed deliveries after which the message is dead. A negative
	// value means no limit.
	//
	// Defaults to len(Pauses)+1, or to [AttemptsConfig.Max] if Pauses is empty.
	MaxAttempts int
	// CountBeforeStart counts each delivery before the handler runs. See
	// [AttemptsConfig.CountBeforeStart].
	CountBeforeStart bool
	// Pauses is the backoff schedule between failed deliveries, with ±20% jitter. The last entry
	// repeats if MaxAttempts allows more deliveries. By default there is no backoff.
	Pauses []time.Duration
	// Longest limits the delay that an error can request for the next delivery; see [RetryAfter].
	// The requested delay replaces the entry from Pauses, and up to 20% jitter is added after the
	// limit is applied.
	//
	// Defaults to 0, which makes the policy ignore requested delays.
	Longest time.Duration
	// Aside stores a failed message in the inbox's retry queue for its backoff, and acks the
	// delivery. It requires an inbox subscriber for the consumer, as shown in [Chain].
	//
	// By default, the delivery is held unacked during the backoff and then retried. Hold limits how
	// long it is held.
	Aside bool
	// Hold limits how long one delivery is held for backoff. When the limit is reached, the
	// delivery is nacked, and the redelivery waits out the rest of the backoff.
	//
	// Defaults to 20 seconds.
	Hold time.Duration
	// OrderingKey preserves the order of messages that have the same non-empty key. While the inbox
	// holds an earlier, unprocessed message with this key, such as one awaiting a retry, later
	// messages are stored too and are delivered after it.
	OrderingKey string
	// Ending is a channel that the caller closes, for example at shutdown, to nack the deliveries
	// that are waiting out a backoff. Canceling a delivery's context has the same effect.
	Ending <-chan struct{}
}

// scheduledBackoff returns the entry of Pauses for the given number of failed deliveries, treating 0 like 1.
// Pauses must not be empty.
func (p RetryPolicy) scheduledBackoff(attempts int) time.Duration {
	position := min(max(attempts, 1), len(p.Pauses)) // the last entry repeats
	return p.Pauses[position-1]
}

// computeGracePeriod returns a period that starts at a message's first failure. During it, errors that request a
// retry delay (see [RetryAfter]) do not count as attempts, so that short requested delays do not
// use up the attempts early. The period is the sum of Pauses, or 0 if MaxAttempts is set or
// requested delays are ignored.
func (p RetryPolicy) computeGracePeriod() (total time.Duration) {
	if p.MaxAttempts != 0 || p.Longest <= 0 {
		return 0
	}
	for _, delay := range p.Pauses {
		total += delay
	}
	return total
}

// minTotalBackoff returns the minimum total backoff of a message that has failed the given number of
// times. It sums that many delays of the schedule, each reduced by the maximum jitter of 20%.
//
// If less time has passed since the message's first failure, the broker has redelivered it early. The store then does
// not count the new failure, so that the message does not become dead before its schedule has ended.
func (p RetryPolicy) minTotalBackoff(attempts int) (total time.Duration) {
	for _, delay := range p.Pauses[:min(attempts, len(p.Pauses))] {
		total += delay - delay/5
	}

	repeats := attempts - len(p.Pauses)
	if repeats > 0 && len(p.Pauses) > 0 {
		last := p.Pauses[len(p.Pauses)-1]
		total += time.Duration(repeats) * (last - last/5)
	}
	return total
}

// backoffBeyondLimit returns the backoff of a message that can be retried beyond its limit of attempts, as when the
// store has failed to mark it as dead. It follows the schedule, whose last delay repeats. attempts is the number of
// failed deliveries.
func (p RetryPolicy) backoffBeyondLimit(attempts int) time.Duration {
	if len(p.Pauses) > 0 {
		return p.scheduledBackoff(attempts)
	}

	// Without a schedule, the backoff starts at one second, and doubles for each attempt beyond the limit.
	const longest = 256 * time.Second
	extraAttempts := max(0, attempts-max(1, p.MaxAttempts))
	return timeutil.Doubled(time.Second, longest, extraAttempts)
}

// RetryIn returns err with the request to retry its message after d, instead of after the usual backoff.
//
// The result has the same text as err and matches it in [errors.Is]. RetryIn returns nil if err is nil, and err itself
// unless d is positive.
func RetryIn(d time.Duration, err error) error {
	if err == nil || d <= 0 {
		return err
	}
	return delivery.RetryRequest{Err: err, Delay: d}
}

// PauseFor returns err with the request to pause the handler's consumer on all replicas, as after HTTP 429. d is
// limited to between a second and an hour. A longer pause stays in effect.
//
// The message has failed, and its attempts are counted as for [RetryIn]. The messages that wait for the end of the pause
// use none. A pause needs the inbox store of package router or [Chain]. Without one, or if the pause cannot be stored,
// PauseFor behaves like RetryIn.
//
// The result has the same text as err and matches it in [errors.Is]. PauseFor returns nil if err is nil.
func PauseFor(d time.Duration, err error) error {
	if err == nil {
		return nil
	}

	d = min(max(d, time.Second), time.Hour)
	return delivery.RetryRequest{Err: err, Delay: d, PausesConsumer: true}
}

// RetryAfter returns the retry delay that err requests through [RetryIn], [PauseFor] or a
// [backoff.RetryAfterError], or 0 if it requests none.
func RetryAfter(err error) time.Duration {
	var asked *backoff.RetryAfterError
	if errors.As(err, &asked) {
		return asked.Duration
	}
	return 0
}

// unlimitedBackoff returns the backoff for a failure that is retried without a limit on attempts, such as a nack, a
// lost lease or a failure of the dead hook. attempts is the number of such failures.
//
// It follows the schedule, whose last delay can be milliseconds or hours. A minimum that doubles with each failure
// prevents an endless tight loop, and a maximum keeps the message from waiting for hours.
func (p RetryPolicy) unlimitedBackoff(attempts int) time.Duration {
	const (
		first   = 10 * time.Millisecond
		longest = 5 * time.Minute
	)

	shortest := timeutil.Doubled(first, longest, attempts)
	return min(max(p.backoffBeyondLimit(attempts), shortest), longest)
}
