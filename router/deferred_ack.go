package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// deferAck hands on a message of the delivery's own, whose ack and nack reach the broker only when everything is over: a handler that
// was written for a bare subscriber acks by itself, may fail a moment later, and its work is rolled back then.
func deferAck(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		delivery.AfterDecorators(msg, bindingFrom(msg.Context()).cfg.MessageID == nil)
		own := message.NewMessage(msg.UUID, msg.Payload)
		own.Metadata = msg.Metadata
		own.SetContext(msg.Context())
		if said := outboxstore.FromMessage("", msg); said != (outboxstore.Envelope{Message: msg}) {
			outboxstore.SetDetails(own, said)
			delivery.SetKeyInherited(own, delivery.KeyInherited(msg))
		}
		returned := false
		defer func() {
			if !returned { // a panic, or the end of the goroutine: nobody else will answer then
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
		if i := slices.Index(produced, own); i >= 0 { // handed on as it came
			msg.UUID, msg.Payload, msg.Metadata = own.UUID, own.Payload, own.Metadata
			produced = slices.Clone(produced)
			produced[i] = msg
		}
		return produced, nil
	}
}
