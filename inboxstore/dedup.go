package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// TryBegin deduplicates a delivery by inserting its inbox row in the unit of work of ctx. The router
// and middleware.Inbox call it before the handler. Code that deduplicates without them calls it
// before any other statement in the transaction.
//
// If a [Subscriber] is delivering a message that Accept stored, TryBegin updates the existing row
// instead. The outcome is one of:
//   - [inbox.Fresh]: run the handler. The message counts as processed if the transaction commits.
//   - [inbox.Duplicate]: the consumer has already processed or accepted the message, or its dead hook
//     has compensated for it. A different message with the same ID has this outcome too, and the
//     router stores it as a dead letter.
//   - [inbox.InFlight]: roll back, because another delivery may be handling the message or may have
//     processed it. For example, that delivery holds a lease, or was still running when [LockWait]
//     expired.
//
// A serialization failure is returned as an error that wraps the driver's error. Call TryBegin
// again in a new transaction.
func (s *Store) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return inbox.InFlight, err
	}

	opts, err := delivery.BeginOptionsIn(ctx, key)
	if err != nil {
		return inbox.InFlight, err
	}

	return s.dedup.TryBegin(ctx, key, opts)
}

// Complete does nothing, because the row that [Store.TryBegin] inserted marks the message as
// processed when the transaction commits. The router and middleware.Inbox call it in that
// transaction after the handler has succeeded.
func (s *Store) Complete(context.Context, inbox.Key) error { return nil }

// Abandon reports whether a redelivery of a failed message will be handled again. It only reads, in
// a separate transaction. The router and middleware.Inbox call it if a handler has ended its
// transaction itself.
//
// It returns true unless the message is recorded as processed, for example because the handler
// committed the transaction before it failed. Abandon keeps that record, because handling the
// message again would repeat the committed writes.
func (s *Store) Abandon(ctx context.Context, key inbox.Key) (bool, error) {
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.IsUnprocessed(ctx, key)
}

// MaxBatch is the maximum number of messages that one batch or shared transaction can deduplicate.
const MaxBatch = 1000

// MinLease is the shortest lease duration for a message that is handled outside a transaction.
const MinLease = 100 * time.Millisecond
