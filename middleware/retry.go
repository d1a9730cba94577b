package middleware

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// RetryConfig configures [Retry].
type RetryConfig struct {
	// Tries is the maximum number of times that [Retry] calls the handler, including the first
	// call. 1 disables immediate retries. Defaults to 3.
	Tries int
	// Interval is the delay before the first retry. It doubles for each further retry, with ±20%
	// jitter. Defaults to 100 milliseconds.
	Interval time.Duration
	// MaxInterval limits the growth of the delay, before jitter. Defaults to 10 seconds.
	MaxInterval time.Duration
	// Permanent reports whether no retry can fix a handler's error. Such an error is treated as if
	// it were marked with [Permanent]. If the function is nil, only marked errors are permanent.
	Permanent func(error) bool
	// LongPausesOutside stops the immediate retries if an error requests a delay (see [RetryAfter])
	// that is longer than the next backoff. An outer middleware must then apply the delay, as
	// [Attempts] does if [RetryPolicy.Longest] is set.
	//
	// By default, [Retry] holds the delivery for the requested delay.
	LongPausesOutside bool
}

// Retry returns a middleware for immediate retries: it reruns a failed handler during the same
// delivery, with exponential backoff, if [ShouldRetry] allows it. It also logs the failures.
//
// Place it outside Watermill's Recoverer and [UnitOfWork], so that each retry gets a new transaction.
func Retry(retry RetryConfig, cfg InboxConfig) message.HandlerMiddleware {
	return attempts.Retry(attempts.RetryConfig(retry), inboxkey.Config(cfg))
}
