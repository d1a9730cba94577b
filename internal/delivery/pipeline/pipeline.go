package pipeline

import (
	"errors"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ErrContextLost is returned for a message that no longer has the context of its delivery.
var ErrContextLost = errors.New("a middleware or decorator passed on a message without the original message's context; " +
	"after msg.Copy, call copied.SetContext(msg.Context())")

// Stages are the middlewares around a handler, outermost first. Nil stages are omitted.
//
// The application's middlewares run between [Stages.Outer] and [Stages.Inner], outside the
// handler's transaction. If one of them swallows an error, the failed run is still rolled back.
type Stages struct {
	Application Application

	Requeue    func(*message.Message) // nacks a message after a transient error, without dead-lettering it
	RequeueAll bool                   // applies Requeue after every error
	Rerun      RerunPolicy            // reruns the stages where a nack would discard the message or loop
	Pause      *Pause                 // makes the stages obey a pause of the consumer
	Outages    *Outages               // is shared by the handlers of a router; must not be nil
	// SubscriberTx interrupts a delivery that uses watermill-sql's transaction without having joined it.
	SubscriberTx *SubscriberTx
	// Unpublishable keeps a message from committing again if its output has found no publisher.
	Unpublishable *Unpublishable
	// Placement fails a handler that has a middleware such as Watermill's Retry inside its transaction. It is nil
	// for a batch handler, whose caller makes the check.
	Placement *Placement
	// CheckReadable returns an error for a message that the marshaler could not decode.
	CheckReadable func(*message.Message) error

	Telemetry              message.HandlerMiddleware // records the span and counts nacks
	AckAfterJoinedRollback message.HandlerMiddleware // acks a message after the subscriber's transaction, which it joined, is rolled back
	// Attempts counts a failed delivery. It then waits out the backoff, moves the message to the
	// retry queue, or marks it as dead.
	Attempts Attempts
	// MarkUnreadable adds a metadata entry to an undecodable message that is stored as dead, so
	// that a replay decodes it again. A message sent to the dead-letter topic does not get the
	// entry.
	MarkUnreadable message.HandlerMiddleware
	DeadLetter     message.HandlerMiddleware // publishes a failed message and acks it
	Interrupted    message.HandlerMiddleware // makes the error of a canceled delivery transient
	Retry          message.HandlerMiddleware // logs failures and retries in the process
	Limit          message.HandlerMiddleware // limits the concurrent runs of the inner stages

	Rehearsal   message.HandlerMiddleware // lets package routertest interrupt a run; nil in production
	CheckOrder  message.HandlerMiddleware // fails a message whose ordering key has changed since its delivery
	FormerName  message.HandlerMiddleware // skips a message that was handled under the consumer's former name
	Seen        message.HandlerMiddleware // skips a redelivered duplicate without a transaction
	Transaction message.HandlerMiddleware // begins the transaction, or takes the lease
	Inbox       message.HandlerMiddleware // inserts the inbox row, or skips a duplicate
	Outbox      message.HandlerMiddleware // inserts the returned messages

	// Shared handles several messages in one transaction, in place of the stages Seen, Transaction,
	// Inbox and Outbox. Redelivered messages still use those stages, because they may fail again or
	// be running elsewhere, which would delay the whole transaction.
	Shared message.HandlerMiddleware
	// Redelivered selects the messages that bypass Shared. It must be set if Shared is.
	Redelivered func(*message.Message) bool

	// Work and Replies support Watermill's package requestreply. Replies is the outbox for error
	// replies. If it is set, a command's handler runs in a savepoint of Work. If the handler
	// replies with an error, its writes are rolled back and the reply is inserted into Replies.
	Work    *uow.UnitOfWork
	Replies delivery.OutboxInserter

	RejectOutput message.HandlerMiddleware // fails a handler that returns messages without an outbox
	DelayOutput  message.HandlerMiddleware // applies the default delay of the handler's publisher
	FailIgnored  message.HandlerMiddleware // see [Attempts.FailIgnored]
}

// Application describes the application's code around a handler.
type Application struct {
	// HasNoMiddlewares is set if the application is known to have no middlewares.
	HasNoMiddlewares bool
	// HasJoiner is set if its middlewares run while the subscriber's transaction holds a connection, which may be the
	// only one.
	HasJoiner bool
	// HasCustomID is set if a function of the application provides the message ID.
	HasCustomID bool
	// IsLeased is set if its handler runs in leased mode.
	IsLeased bool
	// PassesAgain is set if its middlewares run again after a transaction of several messages is rolled back.
	PassesAgain bool
}

// Attempts is middleware.Attempts with the calls that only a pipeline makes. next is always the following stages.
type Attempts interface {
	// Handle runs one delivery.
	Handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error)
	// StorePaused stores msg in the inbox instead of handling it, and reports whether the delivery can be acked.
	StorePaused(msg *message.Message) bool
	// KeepAcked stores msg as dead if its delivery has ended with cause, but the subscriber already has an ack.
	// Handle does that itself.
	KeepAcked(msg *message.Message, cause error)
	// MayDeadLetter reports whether the message of a failed delivery may go to the dead-letter topic. It may not if
	// the message is processed or a duplicate, or if the delivery is halted or has lost its lease on a stored message.
	MayDeadLetter(msg *message.Message) bool
	// CheckIdentity is a stage inside the application's middlewares, where a message has its final ID. It reports an ID
	// that is ambiguous, and keeps a stored message from the handler if it is only a copy of another row.
	CheckIdentity(next message.HandlerFunc) message.HandlerFunc
	// FailIgnored is a stage for the handler of a cqrs processor. It rolls back a run in which the processor ignores
	// the message, and returns [delivery.ErrIgnored] if that message must run. No stage between it and the processor may
	// replace the message's context.
	FailIgnored(processor message.HandlerFunc) message.HandlerFunc
}

// Outer returns the stages outside the application's middlewares. The first is the outermost. A stage sees the errors
// of those after it, so Attempts and DeadLetter see only a failure that has outlasted Retry, and Retry sees a panic as
// an error.
func (s Stages) Outer() []message.HandlerMiddleware {
	var watchTx, trackOutput message.HandlerMiddleware
	if s.SubscriberTx != nil {
		watchTx = s.SubscriberTx.interruptOnTxUse
	}

	if s.Unpublishable != nil {
		trackOutput = s.Unpublishable.trackOutput
	}

	return withoutNil(
		trackOutput,
		s.ackOrNack,
		s.Telemetry,
		s.AckAfterJoinedRollback,
		s.pauseAndAttempts,
		s.MarkUnreadable,
		s.deadLetterIfAllowed(),
		s.Interrupted,
		s.Retry,
		watchTx,
		s.guardTry,
		s.Limit,
		s.outsideMiddlewares,
	)
}

// Inner returns the stages between the application's middlewares and the handler. The first is the outermost. The
// stages after Transaction run in the handler's transaction, so their errors roll back its writes.
func (s Stages) Inner() []message.HandlerMiddleware {
	transaction := withoutNil(s.Seen, s.Transaction, s.Inbox, s.Outbox)
	if s.Shared != nil {
		transaction = withoutNil(s.sharedUnlessRedelivered(transaction))
	}

	var checkIdentity message.HandlerMiddleware
	applicationAffectsID := s.Application.HasCustomID || !s.Application.HasNoMiddlewares
	if s.Attempts != nil && applicationAffectsID {
		checkIdentity = s.Attempts.CheckIdentity
	}

	stages := withoutNil(s.Rehearsal, s.insideMiddlewares, s.CheckOrder, s.FormerName, checkIdentity)
	stages = append(stages, transaction...)
	if s.Replies != nil {
		stages = append(stages, s.rollBackFailedCommand)
	}

	return append(stages, withoutNil(s.RejectOutput, s.DelayOutput, s.FailIgnored, s.aroundHandler)...)
}

// pauseAndAttempts is the stage that combines Pause and Attempts, either of which may be nil. Pause is the outer one,
// so that a paused message waits without spending an attempt. It stores such a message through Attempts.
func (s Stages) pauseAndAttempts(next message.HandlerFunc) message.HandlerFunc {
	handle := next
	if s.Attempts != nil {
		handle = func(msg *message.Message) ([]*message.Message, error) {
			return s.Attempts.Handle(msg, next)
		}
	}

	if s.Pause == nil {
		return handle
	}

	store := func(msg *message.Message) bool {
		return s.Attempts != nil && s.Attempts.StorePaused(msg)
	}

	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := s.Pause.runUnlessPaused(msg, store, handle)
		if s.Attempts != nil && errors.Is(err, errStillPaused) {
			s.Attempts.KeepAcked(msg, err)
		}
		return produced, err
	}
}

// deadLetterIfAllowed returns the DeadLetter stage, wrapped so that it ignores a failure for which
// [Attempts.MayDeadLetter] returns false. Otherwise it could publish a dead letter for a message that is already
// processed, or that another process has taken over. Such a failure passes through to Attempts.
func (s Stages) deadLetterIfAllowed() message.HandlerMiddleware {
	if s.DeadLetter == nil || s.Attempts == nil {
		return s.DeadLetter
	}

	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err == nil {
				return produced, nil
			}
			if !inbox.Transient(err) && !s.Attempts.MayDeadLetter(msg) {
				return produced, err
			}

			// DeadLetter cannot be bypassed once a message is inside it, so it gets only the finished failure.
			fail := func(*message.Message) ([]*message.Message, error) { return produced, err }
			return s.DeadLetter(fail)(msg)
		}
	}
}

// sharedUnlessRedelivered returns a stage that passes a redelivered message to the stages in separate, and any other
// message to [Stages.Shared].
func (s Stages) sharedUnlessRedelivered(separate []message.HandlerMiddleware) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		alone := Wrap(next, separate)
		together := s.Shared(next)

		return func(msg *message.Message) ([]*message.Message, error) {
			if s.Redelivered(msg) {
				return alone(msg)
			}
			return together(msg)
		}
	}
}

// Wrap applies stages to handler, the first stage outermost.
func Wrap(handler message.HandlerFunc, stages []message.HandlerMiddleware) message.HandlerFunc {
	for _, stage := range slices.Backward(stages) {
		handler = stage(handler)
	}
	return handler
}

func withoutNil(stages ...message.HandlerMiddleware) []message.HandlerMiddleware {
	return slices.DeleteFunc(stages, func(m message.HandlerMiddleware) bool { return m == nil })
}
