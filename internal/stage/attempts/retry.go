package attempts

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// RetryConfig mirrors middleware.RetryConfig, which documents the fields.
type RetryConfig struct {
	Tries             int
	Interval          time.Duration
	MaxInterval       time.Duration
	Permanent         func(error) bool
	LongPausesOutside bool
}

// SetDefaults fills in the fields that are zero.
func (c *RetryConfig) SetDefaults() {
	c.Tries = cmp.Or(c.Tries, pipeline.DefaultTries)
	c.Interval = cmp.Or(c.Interval, 100*time.Millisecond)
	c.MaxInterval = cmp.Or(c.MaxInterval, 10*time.Second)
}

// NewBackoff returns the delays between the tries of one delivery.
func (c RetryConfig) NewBackoff() backoff.ExponentialBackOff {
	delays := backoff.ExponentialBackOff{
		InitialInterval:     c.Interval,
		MaxInterval:         c.MaxInterval,
		Multiplier:          2,
		RandomizationFactor: 0.2,
	}
	delays.Reset()
	return delays
}

// Retry returns the stage for immediate retries: it reruns a failed handler during the same delivery, with
// exponential backoff, if [failure.ShouldRetry] allows it. It also logs the failures.
func Retry(retry RetryConfig, cfg inboxkey.Config) message.HandlerMiddleware {
	cfg.SetDefaults()
	retry.SetDefaults()

	return func(next message.HandlerFunc) message.HandlerFunc {
		// Each failed run is logged below the error level, because a retry may fix it. The delivery's final failure is
		// logged as an error. With a single try, the two lines would report the same failure.
		if retry.Tries > 1 {
			next = logFailures(cfg, logFailedRun)(next)
		}
		next = retry.withBackoff(markPermanent(next, retry.Permanent))
		return logFailures(cfg, logFailedDelivery)(next)
	}
}

// withBackoff calls next up to Tries times. It replaces Watermill's Retry, which advances the
// backoff twice per failure when ShouldRetry is set.
func (c RetryConfig) withBackoff(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		d := delivery.OfMessage(msg)
		original := delivery.Capture(msg)

		delays := c.NewBackoff()

		for try := 1; ctx.Err() == nil; try++ {
			// Every try starts with the message as it was delivered. The previous try may have changed the message, or
			// left a canceled context in it.
			msg.SetContext(ctx)
			original.Restore(msg)

			d.BeginTry()
			earlierTimeout := d.AbandonedBy()
			produced, err := next(msg)

			// The message has shared a transaction that was rolled back. That is not its failure, so the try does not count.
			if errors.Is(err, pipeline.ErrPassAgain) && ctx.Err() == nil {
				try--
				continue
			}

			// On MySQL, a statement that timed out in an earlier try can keep running on the server, and keep the
			// message's inbox row locked. If this try has only waited for that lock, the unit of work returns the
			// earlier try's error again. The handler has not run, so this try does not count.
			if earlierTimeout != nil && errors.Is(err, earlierTimeout) {
				try--
			}

			if err == nil && failure.IsNacked(msg) { // a middleware can nack the message and drop the error
				err = pipeline.ErrNacked
			}
			if err == nil {
				return produced, nil
			}

			d.Conclude(delivery.Failed, err)

			// A pause of the consumer has stopped the run. An outer stage stores the message, or runs it again after
			// the pause, so the changes of the middlewares must be undone. ShouldRetry rejects this error, because it
			// is transient, so the loop ends below.
			if failure.IsPaused(err) {
				original.Restore(msg)
			}
			if d.Halted() != nil { // no further run would reach the handler
				return produced, err
			}
			if try >= c.Tries || !failure.ShouldRetry(err) {
				return produced, err
			}

			// A delay that the error requests replaces the backoff, which then starts again at Interval.
			delay := delays.NextBackOff()
			if requested, ok := errors.AsType[*backoff.RetryAfterError](err); ok {
				if c.LongPausesOutside && requested.Duration > delay {
					return produced, err
				}
				delay = requested.Duration
				delays.Reset()
			}

			// Package routertest skips the backoff.
			if testhook.In[testhook.Step](ctx) == nil && !timeutil.Sleep(ctx, delay) {
				return produced, context.Cause(ctx)
			}
		}

		return nil, ctx.Err()
	}
}

// markPermanent wraps an error in [failure.Permanent] if it is marked with backoff.Permanent, or if it is
// not transient and the permanent function returns true for it.
func markPermanent(next message.HandlerFunc, permanent func(error) bool) message.HandlerFunc {
	marked := func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}

		// The error may contain a backoff.PermanentError. Watermill's Retry would return only the error inside that,
		// and drop all wrappers. Permanent hides the backoff.PermanentError, so it is applied even to a marked error.
		if failure.IsPermanent(err) {
			return produced, failure.Permanent(err)
		}
		if permanent != nil && !inbox.Transient(err) && permanent(err) {
			return produced, failure.Permanent(err)
		}
		return produced, err
	}

	if permanent == nil {
		return marked
	}

	// Recover from a panic in RetryConfig.Permanent. Otherwise the panic would bypass [Stage], and
	// the delivery would never be counted as failed.
	return failure.ShortErrors(failure.Recover(marked))
}

// logFailures returns a middleware that logs each failure with the message's UUID. It ignores
// transient errors (see [inbox.Transient]) and errors caused by the cancellation of the delivery.
func logFailures(
	cfg inboxkey.Config,
	write func(context.Context, watermill.LoggerAdapter, error, watermill.LogFields),
) message.HandlerMiddleware {
	log := func(ctx context.Context, msg *message.Message, err error) {
		interrupted := errors.Is(ctx.Err(), context.Canceled) && errors.Is(err, context.Canceled)
		if inbox.Transient(err) || interrupted {
			return
		}

		// No handler has run for a conflict, and [Stage] logs its dead letter.
		halt := delivery.FromContext(ctx).Halted()
		if halt != nil && halt.Reason == delivery.IDReused && Supervises(msg) {
			return
		}

		write(ctx, cfg.Logger, err, watermill.LogFields{
			"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
			"consumer":     cfg.Consumer(msg),
			"topic":        message.SubscribeTopicFromCtx(ctx),
		})
	}

	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			produced, err := next(msg)
			if err != nil {
				log(ctx, msg, err)
			}
			return produced, err
		}
	}
}

func logFailedRun(_ context.Context, logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	logRunFailed.Log(logger, fields.Add(watermill.LogFields{"error": err.Error()}))
}

// logFailedDelivery logs a failed delivery. It sets FailureLogged, so that package router does not log the failure
// again.
func logFailedDelivery(ctx context.Context, logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	if d := delivery.FromContext(ctx); d != nil {
		d.FailureLogged.Store(true)
	}
	logHandlerFailed.LogRepeating(logger, err, fields)
}
