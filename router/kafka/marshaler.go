package kafka

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"
)

// UUIDHeaderKey is the record header that holds a message's ID.
const UUIDHeaderKey = "_watermill_message_uuid"

// Marshaler encodes a message as a record. It must be safe for concurrent use.
type Marshaler interface {
	Marshal(topic string, msg *message.Message) (*kgo.Record, error)
}

// Unmarshaler decodes a record. It must be safe for concurrent use.
type Unmarshaler interface {
	Unmarshal(*kgo.Record) (*message.Message, error)
}

// DefaultMarshaler uses the format of watermill-kafka's DefaultMarshaler: the payload is the record's
// value, and the ID and each metadata entry are headers. A nil payload is a tombstone. A null header value
// becomes an empty string, and a repeated header has its last value.
type DefaultMarshaler struct{}

// Marshal returns a record without a key.
func (DefaultMarshaler) Marshal(topic string, msg *message.Message) (*kgo.Record, error) {
	if msg.Metadata[UUIDHeaderKey] != "" {
		return nil, fmt.Errorf("kafka: the metadata key %s is reserved for the message ID; remove it", UUIDHeaderKey)
	}
	headers := append(make([]kgo.RecordHeader, 0, len(msg.Metadata)+1), kgo.RecordHeader{Key: UUIDHeaderKey, Value: []byte(msg.UUID)})
	for key, value := range msg.Metadata {
		if key != UUIDHeaderKey {
			headers = append(headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
		}
	}
	return &kgo.Record{Topic: topic, Value: msg.Payload, Headers: headers}, nil
}

// Unmarshal never fails. If a header occurs several times, its last value is used.
func (DefaultMarshaler) Unmarshal(r *kgo.Record) (*message.Message, error) {
	msg := message.NewMessage("", r.Value)
	msg.UUID, msg.Metadata = readHeaders(r, msg.Metadata)
	return msg, nil
}

// readHeaders returns the record's ID, and adds copies of its other headers to metadata, which may be nil.
func readHeaders(r *kgo.Record, metadata message.Metadata) (id string, _ message.Metadata) {
	for _, h := range r.Headers {
		if h.Key == UUIDHeaderKey {
			id = string(h.Value)
			continue
		}
		if metadata == nil {
			metadata = message.Metadata{}
		}
		metadata[strings.Clone(h.Key)] = string(h.Value)
	}
	return id, metadata
}
