package outboxstore

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

type detailsKey struct{}

// SetDetails puts what e says besides topic and message on the message's context, where the
// drop-in publisher finds it. It replaces what was there. It says it of this message only: another
// one that is given the same context, as a handler's answer often is, inherits nothing.
func SetDetails(msg *message.Message, e Envelope) {
	setDetails(msg, e)
	delivery.SetKeyInherited(msg, false)
}

func setDetails(msg *message.Message, e Envelope) {
	e.Topic, e.Message = "", msg
	msg.SetContext(context.WithValue(msg.Context(), detailsKey{}, e))
}

// SetOrderingKey puts an ordering key on the message's context; see [SetDetails].
func SetOrderingKey(msg *message.Message, key string) {
	e := FromMessage("", msg)
	e.OrderingKey = key
	setDetails(msg, e)
}

// SetIdempotencyKey puts an idempotency key and its tenant on the message's context; see
// [SetDetails].
func SetIdempotencyKey(msg *message.Message, tenant, key string) {
	e := FromMessage("", msg)
	e.Tenant, e.IdempotencyKey = tenant, key
	SetDetails(msg, e)
}

// SetDueAt puts the time before which the message is not published on its context; see
// [SetDetails].
func SetDueAt(msg *message.Message, at time.Time) {
	e := FromMessage("", msg)
	e.DueAt = at
	setDetails(msg, e)
}

// FromMessage makes the envelope of a message from what its context carries. A message that the
// forwarder hands to a publisher carries it too.
func FromMessage(topic string, msg *message.Message) Envelope {
	e, _ := msg.Context().Value(detailsKey{}).(Envelope)
	if e.Message != msg {
		e = Envelope{}
	}
	e.Topic, e.Message = topic, msg
	return e
}

// WithDetails is [SetDetails].
//
// Deprecated: use [SetDetails]. The message is changed, not copied.
func WithDetails(msg *message.Message, e Envelope) { SetDetails(msg, e) }

// WithOrderingKey is [SetOrderingKey].
//
// Deprecated: use [SetOrderingKey]. The message is changed, not copied.
func WithOrderingKey(msg *message.Message, key string) { SetOrderingKey(msg, key) }

// WithIdempotencyKey is [SetIdempotencyKey].
//
// Deprecated: use [SetIdempotencyKey]. The message is changed, not copied.
func WithIdempotencyKey(msg *message.Message, tenant, key string) {
	SetIdempotencyKey(msg, tenant, key)
}

// WithDueAt is [SetDueAt].
//
// Deprecated: use [SetDueAt]. The message is changed, not copied.
func WithDueAt(msg *message.Message, at time.Time) { SetDueAt(msg, at) }
