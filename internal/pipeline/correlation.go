package pipeline

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// noteCorrelationID records the message's correlation ID, which the outbox copies to the handler's
// outgoing messages. Watermill's CorrelationID middleware cannot do that: it runs outside the
// transaction, after those messages have been stored.
func noteCorrelationID(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.In(msg.Context())
		d.NoteCorrelationID(msg)
		produced, err := next(msg)
		if len(produced) > 0 { // the handler may have set the ID
			d.NoteCorrelationID(msg)
		}
		return produced, err
	}
}
