package middleware

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// RetryConfig configures [Retry].
type RetryConfig struct {
	// Tries is how often a delivery is handled in this process before it has failed. Default: 3. 1 means no retry.
	Tries int
	// Interval is the pause before the second try; it doubles, with ±20% jitter. Default: 100 ms.
	Interval time.Duration
	// MaxInterval bounds the pause. Default: 10 s.
	MaxInterval time.Duration
	// Permanent reports whether no further try can fix an error of a handler, as if that were marked by [Permanent]. Default: none is.
	Permanent func(error) bool
	// LongPausesOutside ends the tries in this process when an error asks for a longer pause than the next one, by [RetryAfter]: what is
	// outside of them, as [Attempts] with [RetryPolicy.Longest], has to heed it. Default: the delivery is held for that pause.
	LongPausesOutside bool
}

// Retry tries a delivery again in this process, as [ShouldRetry] says, and logs each failure.
// It belongs outside of [Recover] and [UnitOfWork], so that each try has a fresh transaction.
func Retry(retry RetryConfig, cfg InboxConfig) message.HandlerMiddleware {
	cfg.setDefaults()
	retry.Tries = cmp.Or(retry.Tries, pipeline.DefaultTries)
	retry.Interval = cmp.Or(retry.Interval, 100*time.Millisecond)
	retry.MaxInterval = cmp.Or(retry.MaxInterval, 10*time.Second)
	return func(next message.HandlerFunc) message.HandlerFunc {
		if retry.Tries > 1 { // a failure that a retry may fix is not logged as an error
			next = logFailures(cfg, info(cfg.Logger), "A try of the handler failed; its work is rolled back")(next)
		}
		next = retry.withBackoff(markPermanent(next, retry.Permanent))
		return logFailures(cfg, cfg.Logger.Error, "Handler failed; its work is rolled back")(next)
	}
}

// withBackoff calls next up to Tries times. It replaces Watermill's Retry, which advances the backoff
// twice per failure when ShouldRetry is set.
func (c RetryConfig) withBackoff(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx, d, original := msg.Context(), delivery.Of(msg), delivery.Capture(msg)
		delays := backoff.ExponentialBackOff{InitialInterval: c.Interval, MaxInterval: c.MaxInterval, Multiplier: 2, RandomizationFactor: 0.2}
		delays.Reset()
		for try := 1; ctx.Err() == nil; try++ {
			msg.SetContext(ctx) // the previous try may have left a canceled context
			original.Restore(msg)
			d.Report(delivery.Unknown, nil)
			produced, err := next(msg)
			if err == nil { // a middleware can nack the message and drop the error
				err = unlessNacked(msg, nil)
			}
			if err != nil {
				d.Report(delivery.Failed, err)
			}
			if err == nil || try >= c.Tries || !ShouldRetry(middleware.RetryParams{Err: err}) {
				return produced, err
			}
			delay := delays.NextBackOff()
			var requested *backoff.RetryAfterError
			if errors.As(err, &requested) {
				if c.LongPausesOutside && requested.Duration > delay {
					return produced, err
				}
				delay = requested.Duration
				delays.Reset()
			}
			if !timeutil.Sleep(ctx, delay) {
				return produced, context.Cause(ctx)
			}
		}
		return nil, ctx.Err()
	}
}

// markPermanent marks the errors that are permanent by the application's function, or by package backoff.
func markPermanent(next message.HandlerFunc, permanent func(error) bool) message.HandlerFunc {
	marked := func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil && (IsPermanent(err) || permanent != nil && !inbox.Transient(err) && permanent(err)) {
			err = Permanent(err)
		}
		return produced, err
	}
	if permanent == nil {
		return marked
	}
	return ShortErrors(Recover(marked)) // a panic of the application's function must not pass by what counts
}
