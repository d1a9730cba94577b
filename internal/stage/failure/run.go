package failure

import (
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
)

// This file has the middlewares and helpers that turn the ways in which a handler can fail, such as a panic,
// a nack or a cancellation, into errors that the outer stages can classify, log and store.

// CountAsAttempts is a middleware that makes the handler's errors count as attempts. A handler can get a
// transient error from its own calls, such as inbox.ErrInFlight from Erase. The outer stages would take that error for
// their own, and redeliver the message indefinitely. Only errors that a stage has marked with
// [pipeline.MarkAsLibraryError] stay transient.
func CountAsAttempts(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		return produced, pipeline.CountAsAttemptUnlessLibraryError(err)
	}
}

// OrNack returns the error of a run whose handler has returned err. A run that has nacked msg fails even
// if err is nil.
func OrNack(msg *message.Message, err error) error {
	if err != nil {
		return WithReadableText(err)
	}

	if IsNacked(msg) {
		return pipeline.ErrNacked
	}
	return nil
}

// IsNacked reports whether Nack has been called on msg.
func IsNacked(msg *message.Message) bool {
	select {
	case <-msg.Nacked():
		return true
	default:
		return false
	}
}

// WithReadableText replaces an error whose Error method panics, such as a typed nil pointer, so that the
// error can be logged and stored.
func WithReadableText(err error) (readable error) {
	defer func() {
		if recover() != nil {
			readable = fmt.Errorf("the handler returned an error of type %T whose Error method panics; on success, return nil instead of a typed nil pointer", err)
		}
	}()

	_ = err.Error() // called only to see whether it panics
	return err
}

// Interrupted is the stage that wraps a failure in [inbox.ErrInterrupted] if the delivery's context is canceled,
// so that it is neither counted nor dead-lettered. middleware.Interrupted lists the timeouts that remain ordinary
// failures.
//
// It also nacks the message if the handler calls runtime.Goexit, because Watermill would neither ack nor nack it.
func Interrupted(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		returned := false
		defer func() {
			if !returned {
				msg.Nack()
			}
		}()

		produced, err := next(msg)
		returned = true

		if err == nil {
			return produced, nil
		}
		if ctx.Err() == nil {
			return produced, err
		}

		// A transient error already counts as no attempt, and ErrAckDeadline must remain an ordinary failure.
		alreadyClassified := inbox.Transient(err) || errors.Is(err, delivery.ErrAckDeadline)
		if alreadyClassified {
			return produced, err
		}
		return nil, pipeline.ErrorOfCanceledDelivery(delivery.FromContext(ctx), err)
	}
}

// Recover is a middleware that converts a panic into an error, and restores the message's context.
func Recover(next message.HandlerFunc) message.HandlerFunc {
	next = middleware.Recoverer(next)
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		produced, err := next(msg)
		msg.SetContext(ctx) // a panic can keep a middleware from restoring the context
		return produced, err
	}
}

// ShortErrors is a middleware that truncates error texts to 1 KiB and makes them
// valid UTF-8. The texts appear in logs and in a header of dead-lettered messages. [errors.Is] and
// [errors.As] still match the original error.
func ShortErrors(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		return produced, pipeline.ShortenError(err)
	}
}
