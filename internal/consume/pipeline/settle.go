package pipeline

import (
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// settle passes a copy of the message to the other stages, so that a handler's own call to Ack or Nack does not reach
// the broker directly. The transaction can still fail after such a call, so the original message is acked or nacked
// only after the commit or rollback, according to the error that settle returns to Watermill.
//
// After a failure, settle can also run the stages again instead of nacking; see [Redelivery].
func (s Stages) settle(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// Reserve the stack in one step, which is cheaper than letting it double repeatedly. In a shared transaction,
		// the handler runs in another goroutine, so this one needs less.
		if s.Shared != nil && s.Application.None {
			growStack[waitingRoom](false)
		} else {
			growStack[handlerRoom](false)
		}

		delivery.AfterDecorators(msg, !s.CustomID)

		ctx := msg.Context()
		delivered := delivery.Capture(msg)
		state := redeliveryState{began: time.Now()}

		for {
			produced, err := runCopy(msg, next)
			if err == nil {
				return produced, nil
			}

			if !s.awaitRedelivery(ctx, &state, err) {
				if s.Requeue != nil && s.requeues(err) {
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

// runCopy runs the stages once, with a shallow copy of msg that receives their Ack or Nack.
func runCopy(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	own := message.NewMessageWithContext(msg.Context(), msg.UUID, msg.Payload)
	own.Metadata = msg.Metadata
	delivery.CopyOptions(own, msg)

	// If the handler calls runtime.Goexit, next never returns and Watermill does not nack. Nack here, or the subscriber
	// would keep waiting for the message.
	returned := false
	defer func() {
		if !returned {
			own.Nack()
			msg.Nack()
		}
	}()

	produced, err := next(own)
	returned = true

	if err != nil {
		own.Nack()
		return nil, err
	}

	own.Ack()

	// A handler can return its input, which is the copy. Watermill then publishes the original message, with
	// the handler's changes.
	if i := slices.Index(produced, own); i >= 0 {
		msg.UUID = own.UUID
		msg.Payload = own.Payload
		msg.Metadata = own.Metadata

		produced = slices.Clone(produced)
		produced[i] = msg
	}

	return produced, nil
}
