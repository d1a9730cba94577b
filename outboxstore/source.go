package outboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Source is the outbox of a [Forwarder]: a [*Store], a [*Memory], or a type that embeds one of them or a Source.
// See [Store] for the documentation of each method.
//
// A wrapper's Claim and Release must pass on their arguments, or changed copies of them, because unexported fields
// hold the forwarder's [TopicFilter] and the paused topics. If Claim returns rows of an excluded or paused topic, the
// forwarder releases them unpublished.
type Source interface {
	Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error)
	Complete(ctx context.Context, leases []Lease, keep bool) (int, error)
	Release(ctx context.Context, releases []Release) (int, error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
	UnitOfWork() *uow.UnitOfWork
	Validate() error

	sealed
}

// sealed has the unexported methods of [Source].
type sealed interface {
	storeapi.OutboxOwner
	checkEnvelopes(envelopes ...Envelope) error

	// sqlStore returns the store behind any wrappers, or nil for a Memory.
	sqlStore() *Store
}

func (s *Store) sqlStore() *Store  { return s }
func (m *Memory) sqlStore() *Store { return nil }

// leaseQueue is what an [engineSource] adapts: an outbox, or one of the inbox's queues.
type leaseQueue interface {
	Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error)
	Complete(ctx context.Context, leases []Lease, keep bool) (int, error)
	Release(ctx context.Context, releases []Release) (int, error)
	Renew(ctx context.Context, leases []Lease, lease time.Duration) (int, error)
	Reject(ctx context.Context, rejections []storage.Rejection) (int, error)
	Wake() <-chan struct{}
}

// sourceQueue is the leaseQueue of a Source. It calls the exported methods on the application's value, so that a wrapper
// sees those calls.
type sourceQueue struct{ Source }

func (q sourceQueue) Renew(ctx context.Context, leases []Lease, lease time.Duration) (int, error) {
	return storeapi.OutboxOf(q.Source).Renew(ctx, convertLeases[storage.Lease](leases), lease)
}

func (q sourceQueue) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	return storeapi.OutboxOf(q.Source).Reject(ctx, rejections)
}

func (q sourceQueue) Wake() <-chan struct{} { return storeapi.OutboxOf(q.Source).Wake() }
