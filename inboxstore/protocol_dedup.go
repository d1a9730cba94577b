package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Seen implements [dedupapi.Protocol].
func (s protocol) Seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	if err := key.Validate(); err != nil {
		return false, err
	}
	if err := s.Validate(); err != nil {
		return false, err
	}

	if key.Claim != nil { // a claimed message has an inbox row but is not processed yet
		return false, nil
	}
	return s.dedup.Seen(ctx, key, firsts)
}

// TryBeginBatch implements [dedupapi.Protocol].
func (s protocol) TryBeginBatch(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]inbox.Outcome, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.dedup.TryBeginBatch(ctx, keys, opts)
}

// TryBeginShared implements [dedupapi.Protocol].
func (s protocol) TryBeginShared(
	ctx context.Context,
	keys []inbox.Key,
	firsts *delivery.Firsts,
) (outcomes []inbox.Outcome, end func(context.Context) error, err error) {
	if err := s.Validate(); err != nil {
		return nil, nil, err
	}
	return s.dedup.TryBeginShared(ctx, keys, firsts)
}

// LinkFormerName implements [storeapi.Renames].
func (s protocol) LinkFormerName(ctx context.Context, consumer, former string) (rowsMayRemain bool, err error) {
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.LinkFormerName(ctx, consumer, former)
}

// SeenFormerly implements [storeapi.Renames].
func (s protocol) SeenFormerly(ctx context.Context, key inbox.Key, former string, firsts *delivery.Firsts) (bool, error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return false, err
	}
	return s.dedup.SeenFormerly(ctx, key, former, firsts)
}

// ReadHistory implements [storeapi.Ignored].
func (s protocol) ReadHistory(ctx context.Context, key inbox.Key) (delivery.History, error) {
	if err := s.Validate(); err != nil {
		return delivery.History{}, err
	}
	return s.ignored.ReadHistory(ctx, key)
}

// DropIgnored implements [storeapi.Ignored].
func (s protocol) DropIgnored(ctx context.Context, keys []inbox.Key, anyHandlerRan bool) ([]delivery.History, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.ignored.Drop(ctx, keys, anyHandlerRan)
}
