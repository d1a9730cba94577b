package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
)

// protocol is the [storeapi.Inbox] of a Store. It is a separate type, so that its methods are not part of the
// store's API. Its other operations are in the files protocol_*.go.
type protocol struct{ *Store }

func (s *Store) protocol() protocol { return protocol{s} }

// Unwrapped implements [dedupapi.Protocol].
func (s protocol) Unwrapped() any { return s.Store }

// LockWait implements [dedupapi.Protocol].
func (s protocol) LockWait() time.Duration { return s.lockWait }

// Intakes implements [dedupapi.Protocol].
func (s protocol) Intakes() delivery.IntakeStore {
	if s.Validate() != nil {
		return nil
	}
	return s.intakes
}

// Eraser implements [storeapi.Inbox].
func (s protocol) Eraser() *erasure.Inbox {
	check := func(ctx context.Context, e inbox.Erasure) error {
		if err := s.Validate(); err != nil {
			return err
		}
		return s.eraser.Check(ctx, e)
	}

	run := func(ctx context.Context, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, []erasure.Message, error) {
		if err := s.Validate(); err != nil {
			return inbox.EraseResult{}, nil, err
		}
		return s.eraser.EraseWithSources(ctx, e, sources)
	}

	return &erasure.Inbox{Check: check, Erase: run}
}

// PauseTable implements [storeapi.Inbox].
func (s protocol) PauseTable() *pauses.Table { return s.pauses }

// PurgeLag implements [storeapi.Inbox].
func (s protocol) PurgeLag() purge.LagFunc { return s.retention.Lag }

// Lane implements [storeapi.Lookups].
func (s protocol) Lane(ctx context.Context, p delivery.Postponed, details delivery.Details) (delivery.Lane, error) {
	if err := s.Validate(); err != nil {
		return delivery.Lane{}, err
	}
	return s.ordering.Lane(ctx, p, details)
}

// FailureCount implements [storeapi.Lookups].
func (s protocol) FailureCount(ctx context.Context, key inbox.Key) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	return s.failures.CountAcrossStores(ctx, key)
}

// ReadCopy implements [storeapi.Lookups].
func (s protocol) ReadCopy(ctx context.Context, key inbox.Key) (ident.Copy, error) {
	if err := s.Validate(); err != nil {
		return ident.Copy{}, err
	}
	return s.retries.ReadCopy(ctx, key)
}

// FindCompensated implements [storeapi.Lookups].
func (s protocol) FindCompensated(ctx context.Context, key inbox.Key) (*ident.Compensated, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.dedup.FindCompensated(ctx, key)
}

// HasTenantKeys implements [storeapi.Lookups].
func (s protocol) HasTenantKeys(ctx context.Context, consumer string) (bool, error) {
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.HasTenantKeys(ctx, consumer)
}

// Summarize implements [storeapi.Lookups].
func (s protocol) Summarize(ctx context.Context, consumer string) delivery.Summary {
	if s.Validate() != nil {
		return delivery.Summary{}
	}
	return s.ordering.Summarize(ctx, consumer)
}

// ReadOutcomes implements [storeapi.Outcomes].
func (s protocol) ReadOutcomes(ctx context.Context, letters []storeapi.DeadLetter) (outcomes []storeapi.Outcome, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	return s.operator.ReadOutcomes(ctx, letters)
}

// ListDeadWithoutOutcomes is like [Store.ListDead], but sets neither Compensated nor Succeeded, which saves a statement.
// The console's search uses it, because it needs those fields only for its matches.
func (s protocol) ListDeadWithoutOutcomes(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.ListDeadWithoutOutcomes(ctx, operator.Filter(filter))
	return convertAll(rows, func(row operator.DeadRow) DeadRow { return DeadRow(row) }), err
}
