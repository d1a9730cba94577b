package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Disabled is a store that turns deduplication off. It records nothing and treats every delivery as
// new.
type Disabled struct {
	//lint:ignore U1000 package storeapi reaches the field through its promoted methods
	disabledHandle
}

// disabledHandle keeps the embedded field unexported.
type disabledHandle = dedupapi.Handle[disabledProtocol]

// TryBegin returns [inbox.Fresh] for every valid key.
func (Disabled) TryBegin(_ context.Context, key inbox.Key) (inbox.Outcome, error) {
	return inbox.Fresh, key.Validate()
}

// Complete does nothing.
func (Disabled) Complete(context.Context, inbox.Key) error { return nil }

// Abandon always returns true: there is no inbox row, so a redelivery is handled again.
func (Disabled) Abandon(context.Context, inbox.Key) (bool, error) { return true, nil }

// disabledProtocol is the [dedupapi.Protocol] of [Disabled]. It only validates keys.
type disabledProtocol struct{}

func (disabledProtocol) Seen(_ context.Context, key inbox.Key, _ *delivery.Firsts) (bool, error) {
	return false, key.Validate()
}

func (disabledProtocol) TryBeginBatch(_ context.Context, keys []inbox.Key, _ delivery.BeginOptions) ([]inbox.Outcome, error) {
	err := dedup.ValidateBatch(keys)
	return make([]inbox.Outcome, len(keys)), err // the zero value is Fresh
}

func (disabledProtocol) TryBeginShared(context.Context, []inbox.Key, *delivery.Firsts) ([]inbox.Outcome, func(context.Context) error, error) {
	return nil, nil, errors.ErrUnsupported
}

func (disabledProtocol) LockWait() time.Duration { return 0 }

func (disabledProtocol) UnitOfWork() *uow.UnitOfWork { return nil }

func (disabledProtocol) Intakes() delivery.IntakeStore { return nil }

func (disabledProtocol) Unwrapped() any { return Disabled{} }
