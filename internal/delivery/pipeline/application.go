package pipeline

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the three stages that border on the application's code: outsideMiddlewares and insideMiddlewares
// enclose its middlewares, and aroundHandler encloses its handler.
//
// A "run" is one call that those middlewares make to the next stage.

// errCompensated ends a run that has skipped the duplicate of a compensated message. The delivery is acked whatever the
// application's middlewares return, but they must not see a success. They could then delete data that a replay of the
// dead letter needs, such as an externally stored payload.
var errCompensated = fmt.Errorf("the message is dead and its dead hook has committed, so this duplicate is skipped: %w", inbox.ErrInFlight)

// outsideMiddlewares runs directly outside the application's middlewares. They can replace or drop an error, so it
// corrects their result with what [Stages.insideMiddlewares] has recorded.
func (s Stages) outsideMiddlewares(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.FromContext(msg.Context())

		pausable := s.Pause != nil
		if pausable && s.Pause.Cache.Paused(msg.Context(), s.Pause.Consumer(msg)) {
			return nil, delivery.ErrPaused // the pause began during a backoff
		}

		// Only the runs of this try can explain its result.
		d.EnterMiddlewares()
		d.Effects().ForgetLostWork()

		produced, err := next(msg)
		if err != nil {
			d.RecordRejectedContext(msg.Context()) // the outer stages restore the context
		}
		err = s.Pause.pauseIfRequested(msg, err) // a middleware can make the request too

		// A pause has stopped a run, and the middlewares may have replaced or dropped that error. Restore ErrPaused, so
		// that the message waits instead of being acked, retried or dead-lettered.
		if pausable && d.Verdict().Calls.Paused {
			return nil, delivery.ErrPaused
		}

		// Code that receives no context of the delivery cannot record its refusal there. That applies to a message
		// whose context a middleware has replaced, and to a call in a goroutine that the handler has started.
		if errors.Is(err, ErrContextLost) || errors.Is(err, uow.ErrNoTransaction) {
			d.RecordRefusal()
		}

		return produced, s.Outages.reconcileError(d, msg, err)
	}
}

// blameMiddlewares makes an error of the application's middlewares count as an attempt, even if it looks transient. It
// leaves the error unchanged if a stage of the library has caused it.
func blameMiddlewares(d *delivery.Delivery, err error) error {
	if err == nil || !inbox.Transient(err) {
		return err
	}

	// The application's middlewares can include a stage of the library, such as middleware.Leased. Its transient error
	// has not passed insideMiddlewares, so it lacks the mark of MarkAsLibraryError, and only the recorded result shows
	// its origin.
	if v := d.Verdict(); v.FailedInside && inbox.Transient(v.Cause) {
		return err
	}

	return CountAsAttemptUnlessLibraryError(err)
}

// insideMiddlewares runs directly inside the application's middlewares. It records how each run has ended, before
// those middlewares can change its error.
func (s Stages) insideMiddlewares(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		d := delivery.FromContext(ctx)

		run := d.BeginCall(msg)
		produced, err := next(msg)
		err = s.Pause.pauseIfRequested(msg, err)
		err = s.errorOfRun(ctx, err)
		d.EndCall(run, err)

		if enclosing := delivery.EnclosingIn(ctx); enclosing != d {
			reportPause(enclosing, msg, err)
		}

		return produced, err
	}
}

// reportPause tells d, from which a middleware has derived the delivery of msg, if a pause has stopped a run of msg, and
// how its retry has ended. Only the stages of d wait for the end of the pause.
func reportPause(d *delivery.Delivery, msg *message.Message, err error) {
	if errors.Is(err, delivery.ErrPaused) || d.Verdict().Calls.Paused {
		d.EndCall(d.BeginCall(msg), err)
	}
}

// errorOfRun returns the error that the application's middlewares receive from a run that has returned err.
func (s *Stages) errorOfRun(ctx context.Context, err error) error {
	d := delivery.FromContext(ctx)
	if err == nil && d.SkippedAsCompensated() {
		err = errCompensated
	}
	if err == nil {
		return nil
	}

	// If the run has used watermill-sql's transaction without joining it, the message will be redelivered.
	if interrupted := s.SubscriberTx.Interruption(ctx); interrupted != nil {
		err = interrupted
	}

	switch {
	case inbox.Transient(err): // a stage has already decided that the error does not count
	case ctx.Err() != nil && d.Interrupted() && !errors.Is(err, delivery.ErrAckDeadline):
		// The delivery was canceled, for example by a shutdown, so the failure does not count. A missed ack deadline
		// does count, because a handler that is always too slow must run out of attempts.
		err = fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
	case IsBareCancel(err):
		// The delivery was not interrupted, but the outer stages would take a bare context.Canceled for a shutdown.
		err = CountAsAttempt(err)
	}

	// A transient error must still not count when the middlewares return it.
	return MarkAsLibraryError(err)
}

// aroundHandler runs directly outside the handler. It keeps the handler from starting during a pause, fails a run that
// has used watermill-sql's transaction without joining it, and makes the handler's errors count as attempts.
//
// It also records the message's correlation ID, which the outbox copies to outgoing messages. Watermill's CorrelationID
// middleware cannot do that: it runs outside the transaction, after those messages have been stored.
func (s Stages) aroundHandler(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		d := delivery.FromContext(ctx)
		d.NoteCorrelationID(msg)

		if s.Transaction == nil { // the handler is middleware.Batch, which makes these checks in its transaction
			return next(msg)
		}

		if err := s.Pause.Check(ctx, msg); err != nil {
			return nil, MarkAsLibraryError(err)
		}

		if err := s.SubscriberTx.Interruption(ctx); err != nil {
			return nil, err
		}

		produced, err := next(msg)

		// The handler may have ignored the errors of its statements, so an interruption overrides its result.
		if interrupted := s.SubscriberTx.Interruption(ctx); interrupted != nil {
			return nil, interrupted
		}

		if len(produced) > 0 { // the handler may have changed the correlation ID that its messages inherit
			d.NoteCorrelationID(msg)
		}

		return produced, CountAsAttempt(err)
	}
}
