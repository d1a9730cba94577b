package middleware

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// Permanent marks err as an error that no retry can fix. A message that fails with it is
// dead-lettered immediately, without retries.
//
// The result has the same text as err and matches it in [errors.Is]. Permanent(nil) returns nil.
func Permanent(err error) error {
	return failure.Permanent(err)
}

// IsPermanent reports whether err, or an error that it wraps, was marked by [Permanent] or
// backoff.Permanent.
func IsPermanent(err error) bool {
	return failure.IsPermanent(err)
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
// backoff.RetryAfterError, or 0 if it requests none.
func RetryAfter(err error) time.Duration {
	return failure.RetryAfter(err)
}

// ShouldRetry reports whether a failure should be retried in the process. It can be used as the
// ShouldRetry function of Watermill's Retry middleware.
//
// It returns false for [inbox.Transient] errors, after which the broker redelivers the message. It
// also returns false for errors that no retry can fix: a [Permanent] error, an invalid message ID
// or key, a message that cannot be decoded, or an expired ack deadline.
func ShouldRetry(params middleware.RetryParams) bool {
	return failure.ShouldRetry(params.Err)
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
func ShouldDeadLetter(err error) bool {
	return failure.ShouldDeadLetter(err)
}

// Interrupted is a middleware that wraps a failure in [inbox.ErrInterrupted] if the delivery's
// context is canceled or past its deadline. Such a failure is not counted or dead-lettered. These
// timeouts remain ordinary failures:
//   - a timeout that the handler sets itself
//   - the HandleTimeout of an inbox subscriber
//   - with package router, a handler that exceeds its subscriber's ack deadline, unless a consumer pause
//     or a nacked delivery has used part of that deadline
//
// Place Interrupted inside [DeadLetter] and outside the retry middleware, which returns a bare
// context.Canceled if the context is canceled during its backoff.
//
// Interrupted also nacks the message if the handler calls runtime.Goexit, because Watermill would
// neither ack nor nack it.
func Interrupted(next message.HandlerFunc) message.HandlerFunc {
	return failure.Interrupted(next)
}
