// Package queueapi gives the library the operations of package outboxstore that applications do not get.
//
// The inbox needs two things from that package. Its accepted messages are outboxstore.Envelopes, which an [Appender]
// validates and inserts by the outbox's rules. Its in-memory store keeps each consumer's messages in a [Memory].
// In a database, it claims and finishes them through package sqlqueue.
package queueapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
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

// SQLStore returns the store that outbox is or embeds. It returns nil if outbox is nil or keeps its rows in memory.
func SQLStore(outbox outboxstore.Source) *outboxstore.Store {
	if outbox == nil {
		return nil
	}
	return api.SQLStore(outbox)
}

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

// Memory is a queue of the in-memory inbox.
type Memory struct {
	*outboxstore.Memory
	Protocol
}

// NewMemory returns an empty queue.
func NewMemory(work *uow.UnitOfWork, opts ...outboxstore.Option) *Memory {
	store := outboxstore.NewMemory(work, opts...)
	return &Memory{Memory: store, Protocol: Of(store)}
}

// ForEngine returns q in the form that a [queue.Engine] drives. Its Complete deletes the rows.
func (q *Memory) ForEngine() queue.Source { return api.EngineSource(q.Memory) }

// Insert is like the Insert of an [Appender].
func (q *Memory) Insert(ctx context.Context, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	return api.InsertInMemory(ctx, q.Memory, envelopes)
}

// CompleteIn deletes a leased row when the transaction of ctx commits. It returns false if the caller has lost the lease.
func (q *Memory) CompleteIn(ctx context.Context, lease outboxstore.Lease) (bool, error) {
	return api.CompleteIn(ctx, q.Memory, lease)
}

// Take removes and returns the unfinished rows for which fit returns true. fit must not call q.
func (q *Memory) Take(fit func(outboxstore.Row) bool) []outboxstore.Row {
	return api.Take(q.Memory, fit)
}

// Replace replaces the envelope of the unfinished row that has e's message ID, and reports whether there is such a row.
func (q *Memory) Replace(e outboxstore.Envelope) bool { return api.Replace(q.Memory, e) }
