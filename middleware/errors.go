package middleware

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// This file has the middlewares and helpers that turn the ways in which a handler can fail, such as a panic,
// a nack or a cancellation, into errors that the outer stages can classify, log and store.

// countErrorsAsAttempts is a middleware that makes the handler's errors count as attempts. A handler can get a
// transient error from its own calls, such as inbox.ErrInFlight from Erase. The outer stages would take that error for
// their own, and redeliver the message indefinitely. Only errors that a stage has marked with
// [pipeline.MarkAsLibraryError] stay transient.
func countErrorsAsAttempts(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		return produced, pipeline.CountAsAttemptUnlessLibraryError(err)
	}
}

// errorOrNack returns the error of a run whose handler has returned err. A run that has nacked msg fails even
// if err is nil.
func errorOrNack(msg *message.Message, err error) error {
	if err != nil {
		return withReadableText(err)
	}

	if isNacked(msg) {
		return pipeline.ErrNacked
	}
	return nil
}

func isNacked(msg *message.Message) bool {
	select {
	case <-msg.Nacked():
		return true
	default:
		return false
	}
}

// withReadableText replaces an error whose Error method panics, such as a typed nil pointer, so that the
// error can be logged and stored.
func withReadableText(err error) (readable error) {
	defer func() {
		if recover() != nil {
			readable = fmt.Errorf("the handler returned an error of type %T whose Error method panics; on success, return nil instead of a typed nil pointer", err)
		}
	}()

	_ = err.Error() // called only to see whether it panics
	return err
}

// reportExpiredBeforeStart returns the error for a delivery whose context was canceled before its handler started. The
// argument when completes the error's text, and says what the delivery was waiting for.
//
// That error counts no attempt, so a message that times out on every redelivery could go unnoticed. After a timeout,
// reportExpiredBeforeStart therefore logs the message's ID, and counts the timeout in the activity that the console
// shows. It sets FailureLogged, so that the outer stages do not log the failure again.
func (u *unitOfWork) reportExpiredBeforeStart(msg *message.Message, when string, err error) error {
	err = fmt.Errorf("%w %s: %w", inbox.ErrInterrupted, when, err)
	if !errors.Is(msg.Context().Err(), context.DeadlineExceeded) {
		return err
	}

	err = fmt.Errorf("%w; the timeout starts when the message is delivered, so raise it or reduce the number of messages in flight", err)
	activity.RecordTimeout(u.work, u.cfg.Consumer(msg))

	if d := delivery.OfMessage(msg); d != nil {
		d.FailureLogged.Store(true)
	}

	logTimedOutInQueue.LogRepeating(u.cfg.Logger, err, watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		"consumer":     u.cfg.Consumer(msg),
	})
	return err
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

// isPaused reports whether the handler was not started because its consumer is paused.
func isPaused(err error) bool { return err != nil && errors.Is(err, delivery.ErrPaused) }

// Recover is a middleware that converts a panic into an error, so that the message is retried and
// dead-lettered like any other failure. Place it outside [UnitOfWork], which rolls back as the
// panic unwinds.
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
