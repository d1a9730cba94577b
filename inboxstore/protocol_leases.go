package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// TakeLease implements [storeapi.Leases].
func (s protocol) TakeLease(
	ctx context.Context,
	key inbox.Key,
	d time.Duration,
	firsts *delivery.Firsts,
) (inbox.Outcome, delivery.Lease, error) {
	if err := errors.Join(validateLease(key, d), s.Validate()); err != nil {
		return inbox.InFlight, delivery.Lease{}, err
	}
	return s.leases.Take(ctx, key, d, firsts)
}

// validateLease checks the arguments of TakeLease. A key with a Claim is rejected, because its message was stored by
// Accept, and the subscriber already holds its lease.
func validateLease(key inbox.Key, d time.Duration) error {
	if key.Claim != nil {
		return errors.New("inboxstore: the inbox is already delivering this message under a lease; call TryBegin instead of TakeLease")
	}
	if d < MinLease {
		return fmt.Errorf("inboxstore: the lease is %s; use at least %s", d, MinLease)
	}
	return key.Validate()
}

// RenewLease implements [storeapi.Leases].
func (s protocol) RenewLease(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.Renew(ctx, key, lease, d)
}

// CompleteLease implements [storeapi.Leases].
func (s protocol) CompleteLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.Complete(ctx, key, lease)
}

// IsDelivering implements [storeapi.Leases].
func (s protocol) IsDelivering(key inbox.Key) bool {
	return s.Validate() == nil && s.leases.IsDelivering(key)
}

// CompleteAccepted implements [storeapi.Leases].
func (s protocol) CompleteAccepted(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := s.Validate(); err != nil {
		return inbox.InFlight, err
	}
	return s.leases.CompleteAccepted(ctx, key)
}

// ReleaseLease implements [storeapi.Leases].
func (s protocol) ReleaseLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.leases.Release(ctx, key, lease)
}

// StoreSuccess implements [storeapi.Leases].
func (s protocol) StoreSuccess(ctx context.Context, key inbox.Key) error {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return err
	}
	return s.hooks.StoreSuccessSeparately(ctx, key)
}
