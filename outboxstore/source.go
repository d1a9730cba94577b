package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Source is the outbox of a [Forwarder]: a [*Store], or a type that embeds a Store or a Source.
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

	// unwrapped returns the store behind any wrappers.
	unwrapped() *Store
}

func (s *Store) unwrapped() *Store { return s }
