package operator

import (
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Envelope returns the message in the form in which the stores' lists return it, without the library's metadata entry.
// Its UUID is the message ID, by which operators search.
func (m Message) Envelope() outboxstore.Envelope {
	// The entry names the row's queue. An edit adds a suffix to the queue of the original version, but not to the entry.
	queue, _, _, _ := rowformat.ParseOriginal(m.Queue, m.LastError)
	msg, _ := rowformat.Parse(queue, m.MessageID, m.Payload, m.Metadata)
	msg.UUID = m.MessageID

	return outboxstore.Envelope{
		Topic:          m.Topic,
		Message:        msg,
		Tenant:         m.Tenant,
		IdempotencyKey: m.IdempotencyKey,
		OrderingKey:    m.OrderingKey,
		ContentType:    m.ContentType,
		Source:         m.Source,
		OccurredAt:     m.OccurredAt,
	}
}

// IsPurged reports whether a purge has deleted the content of a canceled inbox message. The row remains to record the
// cancellation, and is read without a finish time. An erased message does not count, because it has no content to delete.
func (m Message) IsPurged() bool { return m.Canceled() && m.FinishedAt.IsZero() && !m.Erased }
