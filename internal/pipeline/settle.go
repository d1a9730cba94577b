package pipeline

import (
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// settle passes a copy of the message to the other stages, so that a handler's own call to Ack or
// Nack does not reach the broker directly. The transaction can still fail after such a call, so the
// original message is acked or nacked only after the commit or rollback.
func (s Stages) settle(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		growStack(false)
		delivery.AfterDecorators(msg, !s.CustomID)
		ctx, delivered, state := msg.Context(), delivery.Capture(msg), redelivery{began: time.Now()}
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
			delivered.Restore(msg) // the copy has shared its payload and metadata
		}
	}
}

func runCopy(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	own := message.NewMessageWithContext(msg.Context(), msg.UUID, msg.Payload)
	own.Metadata = msg.Metadata
	delivery.CopyOptions(own, msg)
	returned := false
	defer func() {
		if !returned { // after runtime.Goexit, Watermill does not nack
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
	if i := slices.Index(produced, own); i >= 0 { // the handler returned its input
		msg.UUID, msg.Payload, msg.Metadata = own.UUID, own.Payload, own.Metadata
		produced = slices.Clone(produced)
		produced[i] = msg
	}
	return produced, nil
}

// stackRoom is the goroutine stack space that handling a message needs, including the calls into
// the database driver. The runtime rounds the stack up to 32 KiB.
const stackRoom = 17 << 10

// growStack grows the stack in one step while it is shallow. Watermill starts a goroutine for each
// message, and copying its stack at every doubling costs a tenth of the CPU time per message.
//
// Entering the function reserves the array. Pass false, so that the array is not also cleared.
//
//go:noinline
func growStack(use bool) byte {
	if !use {
		return 0
	}
	var room [stackRoom]byte
	return touch(&room)
}

// touch uses the array of growStack, so that the compiler does not optimize it away.
//
//go:noinline
func touch(room *[stackRoom]byte) byte { return room[0] }
