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
var errCompensated = fmt.Errorf("the message is dead, and was compensated or has succeeded, so this duplicate is skipped: %w", inbox.ErrInFlight)

// outsideMiddlewares runs directly outside the application's middlewares. They can replace or drop an error, so it
// corrects their result with what [Stages.insideMiddlewares] has recorded.
func (s Stages) outsideMiddlewares(next message.HandlerFunc) message.HandlerFunc {
	if s.Application.PassesAgain {
		next = passAgainAfterRollback(next)
	}

	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		d := delivery.FromContext(ctx)

		if s.Pause != nil && s.Pause.Cache.Paused(ctx, s.Pause.Consumer(msg)) {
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

		return s.endTry(ctx, msg, produced, err)
	}
}

// endTry returns the result with which the outer stages continue, after the application's middlewares have returned
// produced and err. It collects the facts for [tryResult.reconcile], and records what follows from them. ctx is the
// context with which the try began.
func (s *Stages) endTry(
	ctx context.Context,
	msg *message.Message,
	produced []*message.Message,
	err error,
) ([]*message.Message, error) {
	d := delivery.FromContext(ctx)
	halt := d.Halted()
	result := tryResult{returned: err, verdict: d.Verdict()}

	// A pause has stopped a run, and the middlewares may have replaced or dropped that error. Restore ErrPaused, so
	// that the message waits instead of being acked, retried or dead-lettered.
	if s.Pause != nil && result.verdict.Calls.Paused {
		return nil, delivery.ErrPaused
	}

	if err == nil && result.verdict.Calls.LastErr == nil && halt == nil {
		return produced, nil
	}

	// Code that receives no context of the delivery cannot record its refusal there. That applies to a message
	// whose context a middleware has replaced, and to a call in a goroutine that the handler has started.
	if errors.Is(err, ErrContextLost) || errors.Is(err, uow.ErrNoTransaction) {
		d.RecordRefusal()
	}

	result.isCanceled = d.Err() != nil
	result.isConflict = halt != nil && halt.Reason == delivery.IDReused
	result.isPoisoned = err == nil && sentToPoisonQueue(d, msg)

	if result.mayOpenCircuitBreaker() {
		s.Outages.record()
	}
	result.followsOutage = s.Outages.hasRecent()

	// The middlewares can include middleware.Attempts, whose request must remain.
	rerun, err := result.reconcile()
	if rerun != delivery.NoRerun {
		d.RequestRerun(rerun, err)
	}

	return produced, err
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

// aroundHandler runs directly outside the handler. It keeps the handler from starting during a pause, fails a run that
// has used watermill-sql's transaction without joining it, and makes the handler's errors count as attempts.
//
// It also records the message's correlation ID, which the outbox copies to outgoing messages. Watermill's CorrelationID
// middleware cannot do that: it runs outside the transaction, after those messages have been stored.
func (s Stages) aroundHandler(next message.HandlerFunc) message.HandlerFunc {
	next = s.Placement.wrap(next)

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

		if err == nil {
			d.RecordReturnedNil()
		}
		if len(produced) > 0 { // the handler may have changed the correlation ID that its messages inherit
			d.NoteCorrelationID(msg)
		}

		return produced, CountAsAttempt(err)
	}
}
