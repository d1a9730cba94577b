package rabbitmq

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Metadata keys for AMQP properties. An incoming message has a key only if the property is set. On
// an outgoing message, these keys are sent as properties, not as headers. The prefix "amqp." is
// reserved.
const (
	// MetadataMessageID is the message-id property. An incoming message has this key only if the
	// property differs from the message's UUID.
	MetadataMessageID = "amqp.message-id"
	// MetadataCorrelationID is the correlation-id property.
	MetadataCorrelationID = "amqp.correlation-id"
	// MetadataContentType is the content-type property. For outgoing messages, it defaults to the
	// ContentType of the message's [outboxstore.Envelope].
	MetadataContentType = "amqp.content-type"
	// MetadataContentEncoding is the content-encoding property.
	MetadataContentEncoding = "amqp.content-encoding"
	// MetadataType is the type property. For outgoing messages, it defaults to the event or command
	// name that Watermill's cqrs component sets.
	MetadataType = "amqp.type"
	// MetadataAppID is the app-id property. For outgoing messages, it defaults to the Source of the
	// message's [outboxstore.Envelope].
	MetadataAppID = "amqp.app-id"
	// MetadataReplyTo is the reply-to property.
	MetadataReplyTo = "amqp.reply-to"
	// MetadataExpiration is the expiration property, in milliseconds.
	MetadataExpiration = "amqp.expiration"
	// MetadataPriority is the priority property, 0 to 255.
	MetadataPriority = "amqp.priority"
	// MetadataTimestamp is the timestamp property, in RFC 3339 format and UTC. AMQP timestamps have
	// whole seconds. A time after the year 9999 is written as Unix seconds. For outgoing messages,
	// it defaults to the OccurredAt time of the message's [outboxstore.Envelope].
	MetadataTimestamp = "amqp.timestamp"
)

// Metadata keys that describe an incoming delivery. They are omitted when a message is published.
const (
	// MetadataRedelivered is "true" when the broker has delivered the message before.
	MetadataRedelivered = "amqp.redelivered"
	// MetadataExchange is the exchange that the message was published to.
	MetadataExchange = "amqp.exchange"
	// MetadataRoutingKey is the routing key that the message was published with.
	MetadataRoutingKey = "amqp.routing-key"
	// MetadataUserID is the user-id property. It is not republished, because the broker rejects a
	// user-id that differs from the user of the connection.
	MetadataUserID = "amqp.user-id"
)

// historyHeaders are the headers that record a message's delivery history. They are not
// republished, because that history does not apply to the new message.
var historyHeaders = map[string]bool{
	"x-death":                true,
	"x-delivery-count":       true,
	"x-acquired-count":       true,
	"x-first-death-exchange": true,
	"x-first-death-queue":    true,
	"x-first-death-reason":   true,
	"x-last-death-exchange":  true,
	"x-last-death-queue":     true,
	"x-last-death-reason":    true,
	broker.RedeliveredKey:    true,
}

// routingHeaders are the headers that RabbitMQ interprets as additional routing keys.
var routingHeaders = map[string]bool{"CC": true, "BCC": true}

// cqrsNameKey is the key under which Watermill's cqrs marshalers store the name of an event or
// command.
const cqrsNameKey = "name"

// propertyDefaults maps the metadata key of an AMQP property to the metadata key that supplies its
// default. For example, amqp.type defaults to the value of "name".
var propertyDefaults = map[string]string{
	MetadataContentType: outboxstore.MetadataContentType,
	MetadataAppID:       outboxstore.MetadataSource,
	MetadataTimestamp:   outboxstore.MetadataOccurredAt,
	MetadataType:        cqrsNameKey,
}

// Redelivered reports whether the broker has delivered the message before. It reads
// [MetadataRedelivered], so it works only for messages that [Marshaler] has unmarshaled.
func Redelivered(msg *message.Message) bool { return msg.Metadata[MetadataRedelivered] == "true" }

// stringProperties returns pointers to the string properties of p, by metadata key.
func stringProperties(p *amqp.Publishing) map[string]*string {
	return map[string]*string{
		MetadataMessageID:       &p.MessageId,
		MetadataCorrelationID:   &p.CorrelationId,
		MetadataContentType:     &p.ContentType,
		MetadataContentEncoding: &p.ContentEncoding,
		MetadataType:            &p.Type,
		MetadataAppID:           &p.AppId,
		MetadataReplyTo:         &p.ReplyTo,
		MetadataExpiration:      &p.Expiration,
	}
}

// maxExpiration is the longest message TTL that RabbitMQ allows: ten years, in milliseconds.
const maxExpiration = 10 * 365 * 24 * 3600 * 1000

// maxShortString is the maximum length of an AMQP short string, such as a property or a header name.
const maxShortString = 255

// setProperty sets the property of p that the metadata key represents. It returns [ErrInvalid] if the property cannot
// hold the value, and ignores a key that represents no outgoing property.
func setProperty(p *amqp.Publishing, key, value string) error {
	if text, ok := stringProperties(p)[key]; ok {
		// Unmarshal encodes a binary property in base64. Decode it, so that a republished message has the original
		// bytes.
		value = fromStorableText(value)
		if key == MetadataExpiration {
			// A number that is too large is not an error, and is lowered to RabbitMQ's maximum. With ErrRange,
			// ParseUint returns the largest uint64, so min covers that case too.
			ms, err := strconv.ParseUint(value, 10, 64)
			if err != nil && !errors.Is(err, strconv.ErrRange) {
				return fmt.Errorf("%w: %s must be a non-negative whole number of milliseconds", ErrInvalid, key)
			}
			value = strconv.FormatUint(min(ms, maxExpiration), 10)
		}

		if len(value) > maxShortString {
			return fmt.Errorf("%w: %s has %d bytes, but the limit is %d", ErrInvalid, key, len(value), maxShortString)
		}

		*text = value
		return nil
	}

	switch key {
	case MetadataPriority:
		n, err := strconv.ParseUint(value, 10, 8)
		if err != nil {
			return fmt.Errorf("%w: %s must be an integer from 0 to 255", ErrInvalid, key)
		}
		p.Priority = uint8(n)
	case MetadataTimestamp:
		at, err := parseTime(value)
		if err != nil {
			return fmt.Errorf("%w: %s must be an RFC 3339 time or Unix seconds", ErrInvalid, key)
		}
		p.Timestamp = at
	}

	return nil // other "amqp." keys, such as MetadataExchange, are not published
}
