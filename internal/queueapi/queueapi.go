// Package queueapi gives the library the operations of package outboxstore that applications do not get.
//
// The inbox keeps each consumer's stored messages in queues that share the outbox's code for appending, claiming and
// recording results. Their messages are delivered to a handler instead of a broker.
package queueapi

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// api has no state, so the handle of a zero Store provides it.
var api = backend.Of(new(outboxstore.Store))

// Source is a queue from which rows are leased. [outboxstore.Store] and [storeapi.OutboxProtocol] document the methods.
type Source interface {
	Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error)
	Complete(ctx context.Context, leases []outboxstore.Lease, keep bool) (int, error)
	Release(ctx context.Context, releases []outboxstore.Release) (int, error)
	Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error)
	Reject(ctx context.Context, rejections []storage.Rejection) (int, error)
	Wake() <-chan struct{}
}

// ForEngine returns source in the form that a [queue.Engine] drives.
func ForEngine(source Source) queue.Source { return api.EngineSource(source) }

// NewMessage returns a copy of a row's message, with the envelope's content type, source and event time added to its
// metadata. It sets no context.
func NewMessage(row *queue.Row) *message.Message {
	return api.NewMessage(outboxstore.Envelope(row.Envelope))
}

// Protocol has the operations that every outbox and queue has, beside its exported methods.
type Protocol struct{ store outboxstore.Source }

// Of returns the protocol of store, which must have passed its Validate method.
func Of(store outboxstore.Source) Protocol { return Protocol{store: store} }

// Renew is [storeapi.OutboxProtocol.Renew].
func (p Protocol) Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error) {
	return api.LeaseQueue(p.store).Renew(ctx, leases, lease)
}

// Reject is [storeapi.OutboxProtocol.Reject].
func (p Protocol) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	return storeapi.OutboxOf(p.store).Reject(ctx, rejections)
}

// Wake is [storeapi.OutboxProtocol.Wake].
func (p Protocol) Wake() <-chan struct{} { return storeapi.OutboxOf(p.store).Wake() }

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

// SQL is a queue in the inbox's table of stored messages. It appends, claims, releases, renews and rejects rows as an
// outbox does. It supports neither Complete nor the operator's methods.
type SQL struct {
	*outboxstore.Store
	Protocol
}

// NewSQL returns the table, from which [SQL.Scope] derives the queues. Validate reports invalid arguments.
func NewSQL(work *uow.UnitOfWork, opts ...outboxstore.Option) *SQL {
	return newSQL(api.NewQueue(work, opts))
}

// Scope returns the named queue in the same table. Each result has its own cursors and wake channel.
func (q *SQL) Scope(name string) *SQL { return newSQL(api.Scope(q.Store, name)) }

// Insert is like Append, but reports conflicts only in its results, and lets a handler send its own ID.
func (q *SQL) Insert(ctx context.Context, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	return api.Insert(ctx, q.Store, envelopes)
}

// LookUp returns the result that Insert would give e, if the queue knows its ID or idempotency key. Otherwise the result
// has no Outcome. It stores nothing.
func (q *SQL) LookUp(ctx context.Context, e outboxstore.Envelope) (outboxstore.Result, error) {
	return api.LookUp(ctx, q.Store, e)
}

func newSQL(store *outboxstore.Store) *SQL { return &SQL{Store: store, Protocol: Of(store)} }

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

// Insert is like [SQL.Insert].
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

// WithOptions returns request with the fields that only the library sets.
func WithOptions(request outboxstore.ClaimRequest, opts storage.ClaimOptions) outboxstore.ClaimRequest {
	backend.Set(&request, opts)
	return request
}
