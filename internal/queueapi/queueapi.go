// Package queueapi gives the library the operations of package outboxstore that applications do not get.
//
// The inbox's accepted messages are outboxstore.Envelopes, which an [Appender] validates and inserts by the outbox's
// rules. The inbox claims and finishes them through package sqlqueue.
package queueapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// api has no state, so the handle of a zero Store provides it.
var api = backend.Of(new(outboxstore.Store))

// Protocol has the operations that every outbox has, beside its exported methods.
type Protocol struct{ store outboxstore.Source }

// Of returns the protocol of store, which must have passed its Validate method.
func Of(store outboxstore.Source) Protocol { return Protocol{store: store} }

// Renew is [storeapi.OutboxProtocol.Renew].
func (p Protocol) Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error) {
	list := make([]storage.Lease, len(leases))
	for i, l := range leases {
		list[i] = l
	}
	return storeapi.OutboxOf(p.store).Renew(ctx, list, lease)
}

// Reject is [storeapi.OutboxProtocol.Reject].
func (p Protocol) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	return storeapi.OutboxOf(p.store).Reject(ctx, rejections)
}

// WakeUp is [storeapi.OutboxProtocol.WakeUp].
func (p Protocol) WakeUp() { storeapi.OutboxOf(p.store).WakeUp() }

// WakeAtCursors is [storeapi.OutboxProtocol.WakeAtCursors].
func (p Protocol) WakeAtCursors() { storeapi.OutboxOf(p.store).WakeAtCursors() }

// CheckEnvelopes validates envelopes as Append does, without writing them, and returns the errors joined.
func (p Protocol) CheckEnvelopes(envelopes ...outboxstore.Envelope) error {
	return api.CheckEnvelopes(p.store, envelopes)
}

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
