// Package queueapi gives the library the operations of package outboxstore that applications do not get.
//
// The inbox's accepted messages are outboxstore.Envelopes, which an [Appender] validates and inserts by the outbox's
// rules. The inbox claims and finishes them through package sqlqueue.
package queueapi

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// api has no state, so the handle of a zero Store provides it.
var api = backend.Of(new(outboxstore.Store))

// CheckEnvelopes validates envelopes as the outbox's Append does, without writing them, and returns the errors joined.
func CheckEnvelopes(outbox outboxstore.Source, envelopes ...outboxstore.Envelope) error {
	return api.CheckEnvelopes(outbox, envelopes)
}

// EnvelopeOfRow returns a stored message in the form that applications see.
func EnvelopeOfRow(row queue.Envelope) outboxstore.Envelope { return api.EnvelopeOfRow(row) }

// Unwrap returns the store that outbox is or embeds.
func Unwrap(outbox outboxstore.Source) *outboxstore.Store { return api.Unwrap(outbox) }

// An Appender inserts accepted messages into the inbox's table of stored messages. Within a queue, a message is
// identified by its ID, regardless of topic, and also by its tenant and idempotency key.
type Appender interface {
	// Validate returns the errors of the table and the options, joined. The other methods require that there are none.
	Validate() error

	// CheckEnvelopes validates envelopes as Insert does, without writing them, and returns the errors joined.
	CheckEnvelopes(envelopes []outboxstore.Envelope) error

	// Insert is like [outboxstore.Store.Append], but reports conflicts only in its results, and lets a handler send its
	// own ID. The commit wakes q.
	Insert(ctx context.Context, q *sqlqueue.Queue, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error)

	// LookUp returns the result that Insert would give e, if q knows its ID or idempotency key. Otherwise the result has
	// no Outcome. It stores nothing.
	LookUp(ctx context.Context, q *sqlqueue.Queue, e outboxstore.Envelope) (outboxstore.Result, error)
}

// NewAppender returns the appender for the queues of table.
func NewAppender(table *sqlqueue.InboxTable, opts ...outboxstore.Option) Appender {
	return api.NewInboxAppender(table, opts)
}
