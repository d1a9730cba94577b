package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
)

// sqlProtocol is the [storeapi.Inbox] of a Store. It is a separate type, so that its methods are not part of the
// store's API. The operations that are not in this file are in the files of their components.
type sqlProtocol struct{ *Store }

func (s *Store) protocol() sqlProtocol { return sqlProtocol{s} }

// Unwrapped implements [storeapi.Dedup].
func (s sqlProtocol) Unwrapped() any { return s.Store }

// LockWait implements [storeapi.Dedup].
func (s sqlProtocol) LockWait() time.Duration { return s.lockWait }

// Intakes implements [storeapi.Dedup].
func (s sqlProtocol) Intakes() delivery.IntakeStore {
	if s.Validate() != nil {
		return nil
	}
	return s.intakes
}

// Eraser implements [storeapi.Inbox].
func (s sqlProtocol) Eraser() *erasure.Inbox {
	check := func(ctx context.Context, e inbox.Erasure) error {
		if err := s.Validate(); err != nil {
			return err
		}
		return s.eraser.checkErase(ctx, e)
	}

	run := func(ctx context.Context, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, []erasure.Message, error) {
		if err := s.Validate(); err != nil {
			return inbox.EraseResult{}, nil, err
		}
		return s.eraser.eraseWithSources(ctx, e, sources)
	}

	return &erasure.Inbox{Check: check, Erase: run}
}

// PauseTable implements [storeapi.Inbox].
func (s sqlProtocol) PauseTable() *pauses.Table { return s.pauses }

// PurgeLag implements [storeapi.Inbox].
func (s sqlProtocol) PurgeLag() purge.LagFunc { return s.retention.lag }

// Lane implements [storeapi.Lookups].
func (s sqlProtocol) Lane(ctx context.Context, p delivery.Postponed, details delivery.Details) (delivery.Lane, error) {
	if err := s.Validate(); err != nil {
		return delivery.Lane{}, err
	}
	return s.ordering.Lane(ctx, p, details)
}

// FailureCount implements [storeapi.Lookups].
func (s sqlProtocol) FailureCount(ctx context.Context, key inbox.Key) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	return s.failures.countAcrossStores(ctx, key)
}

// ReadCopy implements [storeapi.Lookups].
func (s sqlProtocol) ReadCopy(ctx context.Context, key inbox.Key) (ident.Copy, error) {
	if err := s.Validate(); err != nil {
		return ident.Copy{}, err
	}
	return s.retries.readCopy(ctx, key)
}

// FindCompensated implements [storeapi.Lookups].
func (s sqlProtocol) FindCompensated(ctx context.Context, key inbox.Key) (*ident.Compensated, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.dedup.findCompensated(ctx, key)
}

// HasTenantKeys implements [storeapi.Lookups].
func (s sqlProtocol) HasTenantKeys(ctx context.Context, consumer string) (bool, error) {
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.hasTenantKeys(ctx, consumer)
}

// Summarize implements [storeapi.Lookups].
func (s sqlProtocol) Summarize(ctx context.Context, consumer string) delivery.Summary {
	if s.Validate() != nil {
		return delivery.Summary{}
	}
	return s.ordering.Summarize(ctx, consumer)
}
