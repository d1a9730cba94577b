package rabbitmq

import (
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
)

// chooseMarshaler returns the marshaler to use for cfg. A custom marshaler is returned unchanged. If none is set, or a
// pointer to a built-in one is nil, it returns the default [Marshaler].
//
// For the built-in marshalers of watermill-amqp, this package's [Marshaler] does the unmarshaling,
// because they fail on non-string headers, such as a quorum queue's delivery count. It also
// replaces DefaultMarshaler for marshaling, with the same settings, unless PostprocessPublishing is
// set.
func chooseMarshaler(cfg wmamqp.Config) wmamqp.Marshaler {
	switch m := cfg.Marshaler.(type) {
	case nil:
		return Marshaler{}
	case *wmamqp.DefaultMarshaler:
		if m == nil {
			return Marshaler{}
		}

		// Treat the pointer like the value, which has its own case below.
		cfg.Marshaler = *m
		return chooseMarshaler(cfg)
	case *wmamqp.CorrelatingMarshaler:
		if m == nil {
			return Marshaler{}
		}
		return tolerant{Marshaler: *m, idInCorrelationID: true}
	case wmamqp.CorrelatingMarshaler:
		return tolerant{Marshaler: m, idInCorrelationID: true}
	case wmamqp.DefaultMarshaler:
		own := Marshaler{Transient: m.NotPersistentDeliveryMode, UUIDHeader: m.MessageUUIDHeaderKey}
		if m.PostprocessPublishing == nil {
			return own
		}

		// Only watermill-amqp's marshaler calls the application's PostprocessPublishing, so it must still do the
		// marshaling.
		return tolerant{Marshaler: m, unmarshaler: own}
	}

	return cfg.Marshaler
}

// tolerant marshals with a watermill-amqp marshaler and unmarshals with [Marshaler], which accepts
// headers of every type. Package introspect recognizes this type by its name.
type tolerant struct {
	wmamqp.Marshaler
	unmarshaler       Marshaler
	idInCorrelationID bool // the message ID is in the correlation-id property
}

// deliveryMetadataKeys holds the metadata keys under which Unmarshal stores AMQP properties and delivery
// details. They are removed from the headers that a watermill-amqp marshaler produces.
var deliveryMetadataKeys = map[string]bool{
	MetadataMessageID:       true,
	MetadataCorrelationID:   true,
	MetadataContentType:     true,
	MetadataContentEncoding: true,
	MetadataType:            true,
	MetadataAppID:           true,
	MetadataReplyTo:         true,
	MetadataExpiration:      true,
	MetadataPriority:        true,
	MetadataTimestamp:       true,
	MetadataRedelivered:     true,
	MetadataExchange:        true,
	MetadataRoutingKey:      true,
	MetadataUserID:          true,
}

// Marshal calls the wrapped marshaler. If the message was received from RabbitMQ, its metadata can
// contain AMQP properties, such as amqp.routing-key, and delivery history, such as x-death. Marshal
// removes the headers that the wrapped marshaler made from those keys.
//
// They describe the earlier delivery, and do not apply to the new message.
func (t tolerant) Marshal(msg *message.Message) (amqp.Publishing, error) {
	p, err := t.Marshaler.Marshal(msg)
	for name := range p.Headers {
		if deliveryMetadataKeys[name] || historyHeaders[name] {
			delete(p.Headers, name)
		}
	}
	return p, err
}

// Unmarshal converts an AMQP delivery to a Watermill message with [Marshaler.Unmarshal].
func (t tolerant) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	msg, err := t.unmarshaler.Unmarshal(d)
	if err != nil {
		return nil, err
	}

	// watermill-amqp's CorrelatingMarshaler sends the UUID in the correlation-id property, which [Marshaler] does not
	// read as an ID.
	if t.idInCorrelationID && d.CorrelationId != "" {
		msg.UUID = storableText(d.CorrelationId)
	}

	return msg, nil
}
