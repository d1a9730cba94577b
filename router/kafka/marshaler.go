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

// Marshal returns a record without a key. It fails if the metadata has a value for [UUIDHeaderKey].
func (DefaultMarshaler) Marshal(topic string, msg *message.Message) (*kgo.Record, error) {
	if msg.Metadata[UUIDHeaderKey] != "" {
		return nil, fmt.Errorf("kafka: the metadata key %s is reserved for the message ID; remove it", UUIDHeaderKey)
	}

	headers := make([]kgo.RecordHeader, 0, len(msg.Metadata)+1)
	headers = append(headers, kgo.RecordHeader{Key: UUIDHeaderKey, Value: []byte(msg.UUID)})
	for key, value := range msg.Metadata {
		// The check above lets an empty entry with this key pass. As a later header, it would replace the ID.
		if key != UUIDHeaderKey {
			headers = append(headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
		}
	}

	return &kgo.Record{Topic: topic, Value: msg.Payload, Headers: headers}, nil
}

// Unmarshal never fails. If a header occurs several times, its last value is used.
func (DefaultMarshaler) Unmarshal(r *kgo.Record) (*message.Message, error) {
	msg := message.NewMessage(string(idHeader(r)), r.Value)
	for _, h := range r.Headers {
		if h.Key != UUIDHeaderKey {
			e := cloneEntry(h)
			msg.Metadata[e.key] = e.value
		}
	}
	return msg, nil
}

// idHeader returns the value of the record's last ID header, or nil.
func idHeader(r *kgo.Record) (id []byte) {
	for _, h := range r.Headers {
		if h.Key == UUIDHeaderKey {
			id = h.Value
		}
	}
	return id
}

// cloneEntry copies a header with one allocation. The header's key can refer to the whole fetch
// response, which a waiting message must not keep in memory.
func cloneEntry(h kgo.RecordHeader) metadataEntry {
	var b strings.Builder
	b.Grow(len(h.Key) + len(h.Value))
	b.WriteString(h.Key)
	b.Write(h.Value)

	both := b.String()
	return metadataEntry{key: both[:len(h.Key)], value: both[len(h.Key):]}
}
