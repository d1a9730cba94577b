package rabbitmq

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	amqp "github.com/rabbitmq/amqp091-go"
)

// Marshaler converts between Watermill messages and AMQP messages. It is the default marshaler of
// this package's publisher and subscriber, and also works with watermill-amqp.
//
// Unmarshaling never fails: headers of every type and properties become metadata. Marshal returns
// [ErrInvalid] for metadata that RabbitMQ cannot carry. See docs/formats.md#amqp-headers.
type Marshaler struct {
	// Transient publishes non-persistent messages, which can be lost when the broker restarts. By
	// default messages are persistent.
	Transient bool
	// UUIDHeader is the name of the header that holds the message ID. Defaults to
	// "_watermill_message_uuid", as in watermill-amqp.
	UUIDHeader string
}

var _ wmamqp.Marshaler = Marshaler{}

// uuidHeader returns the name of the header that holds a message's UUID: m.UUIDHeader, or watermill-amqp's default.
func (m Marshaler) uuidHeader() string {
	if m.UUIDHeader != "" {
		return m.UUIDHeader
	}
	return wmamqp.DefaultMessageUUIDHeaderKey
}

// propertyPrefix starts the metadata keys that represent AMQP properties and delivery details.
const propertyPrefix = "amqp."

// maxHeaderBytes is the size limit for metadata, in bytes. The headers and properties of a message must
// fit in one frame. RabbitMQ allows frames of 128 KiB, and closes the connection if it receives a
// larger frame.
const maxHeaderBytes = 124 << 10

// maxPropertyBytes is the space, in bytes, that is reserved for a message's AMQP properties in the frame
// that they share with its headers. The publisher adds it to maxHeaderBytes to get the frame size that fits every
// valid message.
const maxPropertyBytes = 4 << 10

// maxHeaderCount is the maximum number of headers. The driver closes the connection if it receives a
// message with more.
const maxHeaderCount = 8192

// headerOverhead is the size of a header's type tag and two length prefixes, in bytes.
const headerOverhead = 6

// Marshal converts msg to an AMQP message. Metadata becomes headers, except for the keys that
// represent properties. If the message cannot be encoded in AMQP, the error wraps [ErrInvalid] and
// names the cause.
func (m Marshaler) Marshal(msg *message.Message) (amqp.Publishing, error) {
	p := amqp.Publishing{
		Body:         msg.Payload,
		Headers:      make(amqp.Table, len(msg.Metadata)+1),
		DeliveryMode: amqp.Persistent,
	}
	if m.Transient {
		p.DeliveryMode = amqp.Transient
	}

	for key, value := range msg.Metadata {
		switch {
		case key == MetadataExpiration && msg.Metadata[middleware.ReasonForPoisonedKey] != "":
			// Omit the expiration from a message that Watermill's poison queue is dead-lettering,
			// because the dead letter would be lost when it expires. RabbitMQ's own dead-lettering
			// does the same.
		case strings.HasPrefix(key, propertyPrefix):
			if err := setProperty(&p, key, value); err != nil {
				return amqp.Publishing{}, err
			}
		case historyHeaders[key]:
			// These headers describe the past deliveries of a received message, so the new message omits them.
		case routingHeaders[key]:
			return amqp.Publishing{}, fmt.Errorf("%w: the metadata key %s is reserved by RabbitMQ for a list of routing keys; rename the key",
				ErrInvalid, key)
		default:
			p.Headers[key] = value
		}
	}

	// A property that the metadata does not set can have its default under another key. For example, amqp.type
	// defaults to the value of "name".
	for key, from := range propertyDefaults {
		// If the default for a property is invalid, for example too long, leave the property unset.
		// The value is still sent as a header under its original metadata key.
		if value := msg.Metadata[from]; value != "" && msg.Metadata[key] == "" {
			_ = setProperty(&p, key, value)
		}
	}

	// The header carries the UUID for Watermill's consumers. The message-id property repeats it for other consumers,
	// unless the metadata has set that property or the UUID is too long for it.
	p.Headers[m.uuidHeader()] = msg.UUID
	if p.MessageId == "" && len(msg.UUID) <= maxShortString {
		p.MessageId = msg.UUID
	}

	if err := validateHeaderLimits(p.Headers); err != nil {
		return amqp.Publishing{}, err
	}

	return p, nil
}

// validateHeaderLimits returns an error for headers that would make the driver or the broker close the
// connection.
func validateHeaderLimits(headers amqp.Table) error {
	for key := range headers {
		if len(key) > maxShortString {
			return fmt.Errorf("%w: a metadata key has %d bytes, but the limit is %d; shorten the key",
				ErrInvalid, len(key), maxShortString)
		}
	}

	if len(headers) > maxHeaderCount {
		return fmt.Errorf("%w: the message has %d headers, but the Go AMQP driver's limit is %d; move metadata to the payload",
			ErrInvalid, len(headers), maxHeaderCount)
	}

	if size := headersSize(headers); size > maxHeaderBytes {
		return fmt.Errorf("%w: the encoded metadata has %d bytes, but the limit is %d; move metadata to the payload",
			ErrInvalid, size, maxHeaderBytes)
	}

	return nil
}

// headersSize returns the encoded size of headers, in bytes. A value that is not a string counts with
// the length of its text.
func headersSize(headers amqp.Table) (size int) {
	for key, value := range headers {
		written, isString := value.(string)
		if !isString {
			written = headerText(value)
		}
		size += len(key) + len(written) + headerOverhead
	}
	return size
}

// headerFrameSize returns the size of the frame that carries a message's properties and headers.
//
// The publisher compares it with the connection's frame limit. The constants are sizes in bytes from the AMQP wire
// format. Every property is counted as present, so the result can be slightly too high.
func headerFrameSize(p amqp.Publishing) int {
	const (
		framing             = 8
		contentHeader       = 14
		tableLength         = 4
		fixedSizeProperties = 10
		stringLength        = 1
	)

	size := framing + contentHeader + tableLength + fixedSizeProperties
	for _, value := range stringProperties(&p) {
		size += stringLength + len(*value)
	}

	return size + headersSize(p.Headers)
}

// validateAMQPLimits checks the properties and headers from a custom marshaler against the AMQP limits.
func validateAMQPLimits(p amqp.Publishing) error {
	for key, value := range stringProperties(&p) {
		if len(*value) > maxShortString {
			return fmt.Errorf("%w: %s has %d bytes, but the limit is %d", ErrInvalid, key, len(*value), maxShortString)
		}
	}
	return validateHeaderLimits(p.Headers)
}

// Unmarshal converts an AMQP delivery to a Watermill message. It never fails.
func (m Marshaler) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	msg := message.NewMessage("", d.Body)
	metadata := msg.Metadata
	id := ""
	for name, value := range d.Headers {
		if name == m.uuidHeader() {
			id = headerText(value)
			continue
		}
		metadata[metadataKey(name)] = headerText(value)
	}

	// A producer that does not use Watermill sets no ID header.
	if id == "" {
		id = storableText(d.MessageId)
	}

	// AMQP strings can hold any bytes, but the inbox may store metadata as text. storableText therefore encodes a
	// value in base64 if a database would reject it.
	set := func(key, value string) {
		if value != "" {
			metadata[key] = storableText(value)
		}
	}

	// Marshal fills the message-id property from the UUID, so the property needs a metadata key only if it differs.
	if storableText(d.MessageId) != id {
		set(MetadataMessageID, d.MessageId)
	}

	set(MetadataCorrelationID, d.CorrelationId)
	set(MetadataContentType, d.ContentType)
	set(MetadataContentEncoding, d.ContentEncoding)
	set(MetadataType, d.Type)
	set(MetadataAppID, d.AppId)
	set(MetadataReplyTo, d.ReplyTo)
	set(MetadataExpiration, d.Expiration)
	set(MetadataUserID, d.UserId)
	set(MetadataExchange, d.Exchange)
	set(MetadataRoutingKey, d.RoutingKey)

	if d.Priority != 0 {
		set(MetadataPriority, strconv.Itoa(int(d.Priority)))
	}
	if !d.Timestamp.IsZero() {
		set(MetadataTimestamp, formatTime(d.Timestamp, time.RFC3339))
	}
	if d.Redelivered {
		set(MetadataRedelivered, "true")
	}

	msg.UUID = id
	return msg, nil
}
