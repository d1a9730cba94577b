package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Fail implements [storeapi.Failures].
func (s protocol) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error) {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
	if err := key.Validate(); err != nil {
		return 0, err
	}
	if err := s.Validate(); err != nil {
		return 0, err
	}

	return s.retries.Fail(ctx, f, details)
}

// Uncount implements [storeapi.Failures].
func (s protocol) Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.failures.Uncount(ctx, consumer, messageID, retainFirstCount)
}

// Forget implements [storeapi.Failures].
func (s protocol) Forget(ctx context.Context, consumer, messageID string) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.failures.Reset(ctx, consumer, messageID)
}

// Postpone implements [storeapi.Failures].
func (s protocol) Postpone(
	ctx context.Context,
	p delivery.Postponed,
	backoff func(attempts int) time.Duration,
	details delivery.Details,
) (attempts int, wait time.Duration, err error) {
	if err := s.Validate(); err != nil {
		return 0, 0, err
	}
	return s.retries.Postpone(ctx, p, backoff, details)
}

// Behind implements [storeapi.Failures].
func (s protocol) Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, hasCopy bool, err error) {
	if err := s.Validate(); err != nil {
		return false, false, err
	}
	return s.ordering.Behind(ctx, p, details)
}

// Retire implements [storeapi.Failures].
func (s protocol) Retire(ctx context.Context, key inbox.Key) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.ordering.Retire(ctx, key)
}

// Bury implements [storeapi.Failures].
func (s protocol) Bury(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.retries.Bury(ctx, d, details)
}
