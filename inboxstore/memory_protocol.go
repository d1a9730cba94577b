package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
)

// memoryProtocol is the [storeapi.Inbox] of a Memory; see [sqlProtocol].
type memoryProtocol struct{ *Memory }

// Unwrapped implements [storeapi.Dedup].
func (m memoryProtocol) Unwrapped() any { return m.Memory }

// LockWait implements [storeapi.Dedup].
func (m memoryProtocol) LockWait() time.Duration { return m.dedup.lockWait }

// Intakes implements [storeapi.Dedup].
func (memoryProtocol) Intakes() delivery.IntakeStore { return nil }

// SQL implements [storeapi.Inbox].
func (memoryProtocol) SQL() storeapi.SQLInbox { return storeapi.SQLInbox{} }

// TryBeginShared implements [storeapi.Dedup]. Memory cannot keep a handler from committing.
func (memoryProtocol) TryBeginShared(context.Context, []inbox.Key, *delivery.Firsts) ([]inbox.Outcome, func(context.Context) error, error) {
	return nil, nil, errors.ErrUnsupported
}

// Lane implements [storeapi.Lookups].
func (m memoryProtocol) Lane(ctx context.Context, p delivery.Postponed, details delivery.Details) (delivery.Lane, error) {
	return m.ordering.Lane(ctx, p, details)
}

// FailureCount implements [storeapi.Lookups].
func (m memoryProtocol) FailureCount(ctx context.Context, key inbox.Key) (int, error) {
	return m.shared.failureCount(ctx, key)
}

// ReadCopy implements [storeapi.Lookups].
func (m memoryProtocol) ReadCopy(ctx context.Context, key inbox.Key) (ident.Copy, error) {
	return m.retries.readCopy(ctx, key)
}

// FindCompensated implements [storeapi.Lookups].
func (m memoryProtocol) FindCompensated(ctx context.Context, key inbox.Key) (*ident.Compensated, error) {
	return m.dedup.findCompensated(ctx, key)
}

// HasTenantKeys implements [storeapi.Lookups].
func (m memoryProtocol) HasTenantKeys(ctx context.Context, consumer string) (bool, error) {
	return m.dedup.hasTenantKeys(ctx, consumer)
}

// Summarize implements [storeapi.Lookups].
func (m memoryProtocol) Summarize(ctx context.Context, consumer string) delivery.Summary {
	return m.ordering.Summarize(ctx, consumer)
}
