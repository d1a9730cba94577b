package queue

import (
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Envelope is a stored message. It has the fields of outboxstore.Envelope, which documents them.
type Envelope struct {
	Topic                  string
	Message                *message.Message
	Tenant, IdempotencyKey string
	OrderingKey            string
	ContentType, Source    string
	OccurredAt             time.Time
	DueAt                  time.Time
}

// The metadata keys of an envelope's fields. Package outboxstore exports and documents the same values.
const (
	metadataContentType = "watermill-inbox-content-type"
	metadataSource      = "watermill-inbox-source"
	metadataOccurredAt  = "watermill-inbox-occurred-at"
)

// NewMessage returns a copy of the envelope's message, with the envelope's content type, source and
// event time added to its metadata. It sets no context.
func (e Envelope) NewMessage() *message.Message {
	m := message.NewMessage(e.Message.UUID, slices.Clone(e.Message.Payload))
	m.Metadata = maps.Clone(e.Message.Metadata)

	addUnlessSet := func(key, text string) {
		if _, setByProducer := m.Metadata[key]; text != "" && !setByProducer {
			m.Metadata[key] = text
		}
	}
	addUnlessSet(metadataContentType, e.ContentType)
	addUnlessSet(metadataSource, e.Source)
	if !e.OccurredAt.IsZero() {
		addUnlessSet(metadataOccurredAt, e.OccurredAt.UTC().Format(time.RFC3339Nano))
	}

	return m
}

// MessageBytes returns the size of a message's payload and metadata, for a row that is not stored in encoded form.
func MessageBytes(msg *message.Message) int64 {
	size := len(msg.Payload)
	for key, value := range msg.Metadata {
		size += len(key) + len(value)
	}
	return int64(size)
}
