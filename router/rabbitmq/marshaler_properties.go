package rabbitmq

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Metadata under which a message carries its AMQP properties, each only when it is set. Names that
// begin with "amqp." are taken: what came in under them as a property goes out as the property.
const (
	// MetadataMessageID is the message-id property, where it is not the message's UUID.
	MetadataMessageID = "amqp.message-id"
	// MetadataCorrelationID is the correlation-id property.
	MetadataCorrelationID = "amqp.correlation-id"
	// MetadataContentType is the content-type property. Outgoing messages without it get the content
	// type of their outbox envelope.
	MetadataContentType = "amqp.content-type"
	// MetadataContentEncoding is the content-encoding property.
	MetadataContentEncoding = "amqp.content-encoding"
	// MetadataType is the type property. Outgoing messages without it get the name that Watermill's
	// cqrs component gives a message.
	MetadataType = "amqp.type"
	// MetadataAppID is the app-id property. Outgoing messages without it get the source of their
	// outbox envelope.
	MetadataAppID = "amqp.app-id"
	// MetadataReplyTo is the reply-to property.
	MetadataReplyTo = "amqp.reply-to"
	// MetadataExpiration is the expiration property, in milliseconds.
	MetadataExpiration = "amqp.expiration"
	// MetadataPriority is the priority property, 0 to 255.
	MetadataPriority = "amqp.priority"
	// MetadataTimestamp is the timestamp property, as time.RFC3339 in UTC; AMQP has whole seconds. One
	// after the year 9999 is the number of its seconds.
	// Outgoing messages without it get the time of occurrence of their outbox envelope.
	MetadataTimestamp = "amqp.timestamp"
)

// Metadata that the broker has written about a delivery. It does not go out.
const (
	// MetadataRedelivered is "true" when the broker has delivered the message before.
	MetadataRedelivered = "amqp.redelivered"
	// MetadataExchange is the exchange that the message was published to.
	MetadataExchange = "amqp.exchange"
	// MetadataRoutingKey is the routing key that it was published with.
	MetadataRoutingKey = "amqp.routing-key"
	// MetadataUserID is the user-id property. The broker checks it against the connection, so it
	// would refuse the next one.
	MetadataUserID = "amqp.user-id"
)

// brokersHeaders are headers that tell a message's way through the broker. Sent on they would tell
// another message's.
var brokersHeaders = map[string]bool{
	"x-death": true, "x-delivery-count": true, "x-acquired-count": true,
	"x-first-death-exchange": true, "x-first-death-queue": true, "x-first-death-reason": true,
	"x-last-death-exchange": true, "x-last-death-queue": true, "x-last-death-reason": true,
	transport.RedeliveredKey: true,
}

// copies are headers with further routing keys.
var copies = map[string]bool{"CC": true, "BCC": true}

// metadataName is where Watermill's cqrs marshalers write the name of an event or command.
const metadataName = "name"

// substitutes are the keys from which a property is taken that has none of its own.
var substitutes = map[string]string{
	MetadataContentType: outboxstore.MetadataContentType, MetadataAppID: outboxstore.MetadataSource,
	MetadataTimestamp: outboxstore.MetadataOccurredAt, MetadataType: metadataName,
}

// Redelivered reports whether the broker says that it has delivered the message before, as far as
// [Marshaler] has read it.
func Redelivered(msg *message.Message) bool { return msg.Metadata[MetadataRedelivered] == "true" }

// texts are the properties that are text, by their metadata.
func texts(p *amqp.Publishing) map[string]*string {
	return map[string]*string{
		MetadataMessageID: &p.MessageId, MetadataCorrelationID: &p.CorrelationId, MetadataContentType: &p.ContentType,
		MetadataContentEncoding: &p.ContentEncoding, MetadataType: &p.Type, MetadataAppID: &p.AppId,
		MetadataReplyTo: &p.ReplyTo, MetadataExpiration: &p.Expiration,
	}
}

// maxExpiration is the longest time that RabbitMQ lets a message live, in milliseconds: ten years.
const maxExpiration = 10 * 365 * 24 * 3600 * 1000

// maxShort is the greatest length of a short string in AMQP: a property, a header's name.
const maxShort = 255

// property sets the property that a metadata key stands for.
func property(p *amqp.Publishing, key, value string) error {
	if text, ok := texts(p)[key]; ok {
		value = asSent(value)
		if key == MetadataExpiration {
			ms, err := strconv.ParseUint(value, 10, 64)
			if err != nil && !errors.Is(err, strconv.ErrRange) {
				return fmt.Errorf("%w: %s is no number of milliseconds", ErrInvalid, key)
			}
			value = strconv.FormatUint(min(ms, maxExpiration), 10)
		}
		if len(value) > maxShort {
			return fmt.Errorf("%w: %s has %d bytes, at most %d are allowed", ErrInvalid, key, len(value), maxShort)
		}
		*text = value
		return nil
	}
	switch key {
	case MetadataPriority:
		n, err := strconv.ParseUint(value, 10, 8)
		if err != nil {
			return fmt.Errorf("%w: %s is no number from 0 to 255", ErrInvalid, key)
		}
		p.Priority = uint8(n)
	case MetadataTimestamp:
		at, err := parseInstant(value)
		if err != nil {
			return fmt.Errorf("%w: %s is no time in RFC 3339", ErrInvalid, key)
		}
		p.Timestamp = at
	}
	return nil // what the broker wrote stays behind
}
