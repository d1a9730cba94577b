package pipeline

import (
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// ackOrNack passes a copy of the message to the other stages, so that a handler's own call to Ack or Nack does not
// reach the broker directly. The transaction can still fail after such a call, so the original message is acked or
// nacked only after the commit or rollback, according to the error that ackOrNack returns to Watermill.
//
// After a failure, ackOrNack can also run the stages again instead of nacking; see [RerunPolicy].
func (s Stages) ackOrNack(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// Grow this goroutine's stack in one step, which is cheaper than letting it double repeatedly. In a shared
		// transaction, the handler runs in another goroutine. This goroutine then needs a smaller stack, unless it runs
		// the application's middlewares.
		const clearReserve = false
		if s.Shared != nil && s.Application.HasNoMiddlewares {
			growStack[sharedTxStackReserve](clearReserve)
		} else {
			growStack[handlerStackReserve](clearReserve)
		}

		// Watermill's subscriber decorators have just run. If one has replaced the message, AfterDecorators starts a new
		// delivery. A retry from the inbox may have been stored with the decorators' changes, which they have now
		// applied twice. AfterDecorators then restores the stored version.
		uuidIsID := !s.Application.HasCustomID
		delivery.AfterDecorators(msg, uuidIsID)

		ctx := msg.Context()
		delivered := delivery.Capture(msg)
		state := rerunState{began: time.Now()}

		for {
			produced, err := RunWithCopy(msg, next)
			if err == nil {
				return produced, nil
			}

			if !s.awaitRerun(ctx, &state, err) {
				// Watermill nacks the message after an error, which can make the broker dead-letter it. If the message
				// must be delivered again, Requeue nacks it first, in a way that cannot do that.
				if s.Requeue != nil && s.needsRedelivery(err) {
					s.Requeue(msg)
				}
				return nil, err
			}

			// The copy shared its payload and metadata with msg, so undo any changes that the failed run has made in
			// place.
			delivered.Restore(msg)
		}
	}
}

// RunWithCopy runs the stages once, with a shallow copy of msg that receives their Ack or Nack. When they return, it
// acks or nacks that copy, so that code that waits on its Acked or Nacked channel continues. The broker sees neither.
func RunWithCopy(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	msgCopy := shallowCopy(msg)

	// If the handler calls runtime.Goexit, next never returns and Watermill does not nack. Nack here, or the subscriber
	// would keep waiting for the message.
	returned := false
	defer func() {
		if !returned {
			msgCopy.Nack()
			msg.Nack()
		}
	}()

	produced, err := next(msgCopy)
	returned = true

	if err != nil {
		msgCopy.Nack()
		return nil, err
	}

	msgCopy.Ack()
	return replaceCopy(produced, msgCopy, msg), nil
}

// shallowCopy returns an unacked message that shares the context, payload and metadata of msg.
func shallowCopy(msg *message.Message) *message.Message {
	msgCopy := message.NewMessageWithContext(msg.Context(), msg.UUID, msg.Payload)
	msgCopy.Metadata = msg.Metadata
	delivery.CopyOptions(msgCopy, msg)

	return msgCopy
}

// replaceCopy returns produced with msg in the place of msgCopy.
//
// A handler can return its input as an outgoing message, and that input is the copy. msg gets the handler's changes, so
// that Watermill publishes it as it would without [RunWithCopy].
func replaceCopy(produced []*message.Message, msgCopy, msg *message.Message) []*message.Message {
	i := slices.Index(produced, msgCopy)
	if i < 0 {
		return produced
	}

	msg.UUID = msgCopy.UUID
	msg.Payload = msgCopy.Payload
	msg.Metadata = msgCopy.Metadata

	// The slice is cloned, because it belongs to the handler.
	produced = slices.Clone(produced)
	produced[i] = msg

	return produced
}
