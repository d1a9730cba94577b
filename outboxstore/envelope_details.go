package outboxstore

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// SetDetails attaches the fields of e, except Topic and Message, to msg. [Store.Publisher] and
// [Store.Stage] read them. SetDetails replaces all fields that were attached earlier, so an empty
// Envelope removes them.
//
// The fields survive msg.SetContext, and apply each time that msg is published. They are not part
// of the message's metadata or context. A copy of msg does not have them, and neither does another
// message with the same context.
func SetDetails(msg *message.Message, e Envelope) { delivery.SetOptions(msg, e.options(false)) }

// SetOrderingKey attaches an ordering key to msg and keeps the other attached fields. See
// [SetDetails].
func SetOrderingKey(msg *message.Message, key string) {
	e := FromMessage("", msg)
	e.OrderingKey = key
	delivery.SetOptions(msg, e.options(delivery.OptionsOf(msg).KeyInherited))
}

// SetIdempotencyKey attaches a tenant and an idempotency key to msg and keeps the other attached
// fields. See [SetDetails].
func SetIdempotencyKey(msg *message.Message, tenant, key string) {
	e := FromMessage("", msg)
	e.Tenant, e.IdempotencyKey = tenant, key
	SetDetails(msg, e)
}

// SetDueAt schedules msg to be published no earlier than at. It keeps the other attached fields.
// See [SetDetails].
func SetDueAt(msg *message.Message, at time.Time) {
	e := FromMessage("", msg)
	e.DueAt = at
	delivery.SetOptions(msg, e.options(delivery.OptionsOf(msg).KeyInherited))
}

// FromMessage returns an envelope for msg and topic, with the fields that [SetDetails] attached to
// msg. A copy of the message has no attached fields.
//
// A broker's publisher or marshaler can call it to read the envelope of a message that it receives
// from the forwarder, for example to use the ordering key as Kafka's partition key. Such a message
// carries the envelope in its context, as does a message that the inbox delivers.
func FromMessage(topic string, msg *message.Message) Envelope {
	e, _ := delivery.OptionsOf(msg).Envelope.(Envelope)
	e.Topic, e.Message = topic, msg
	return e
}

// options returns the fields of e that can be attached to a message.
func (e Envelope) options(keyInherited bool) delivery.Options {
	e.Topic, e.Message = "", nil
	return delivery.Options{Envelope: e, KeyInherited: keyInherited}
}

// WithDetails is the former name of [SetDetails]. It modifies msg in place.
//
// Deprecated: use [SetDetails].
func WithDetails(msg *message.Message, e Envelope) { SetDetails(msg, e) }

// WithOrderingKey is the former name of [SetOrderingKey]. It modifies msg in place.
//
// Deprecated: use [SetOrderingKey].
func WithOrderingKey(msg *message.Message, key string) { SetOrderingKey(msg, key) }

// WithIdempotencyKey is the former name of [SetIdempotencyKey]. It modifies msg in place.
//
// Deprecated: use [SetIdempotencyKey].
func WithIdempotencyKey(msg *message.Message, tenant, key string) {
	SetIdempotencyKey(msg, tenant, key)
}

// WithDueAt is the former name of [SetDueAt]. It modifies msg in place.
//
// Deprecated: use [SetDueAt].
func WithDueAt(msg *message.Message, at time.Time) { SetDueAt(msg, at) }
