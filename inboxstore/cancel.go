package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Cancel cancels a consumer's stored message that is pending, scheduled or retrying. If the result
// is InTime, the handler never commits for the message. A redelivery is skipped as a duplicate, and
// a second Accept fails with [outboxstore.ErrConflict]. The message no longer blocks its ordering key,
// and no dead hook runs.
//
// Canceling a canceled message is InTime again, until it is purged after [Retention.Processed].
// An accepted message with the same idempotency key is canceled too.
//
// If different messages have the ID, Cancel applies to the one that is accepted, running or processed,
// or else to the one that is retrying. The other one is not canceled, and ends as a dead letter.
//
// It is too late to cancel a message whose leased handler has succeeded, even if that success has
// not committed and the message waits for another run. The result then has Succeeded set.
//
// A running, dead, processed or unknown message is not changed, and the result has its state. A
// message that a [Subscriber] has claimed is not running until its delivery starts. A handler's
// transaction sees its own message as processed. A broker's message that was stored before its
// consumer was renamed is not changed either.
//
// Cancel writes in the transaction of ctx, if there is one. It waits at most [LockWait] for each
// lock. On MySQL and MariaDB, it fails if the message has changed since the transaction's snapshot.
// The notes on locks of the outbox's Cancel also apply.
//
// A Subscriber claims more messages than it has workers, so a message that [Store.Find] reports as
// running may still be canceled. If a retrying broker message has the idempotency key of an accepted
// message, Cancel is too late once either has started.
//
// A canceled message's payload is retained like that of a processed message.
//
// Except on SQLite, Cancel waits about 300 ms before it reports a claimed message as running, because
// a lease renewal also locks the message.
func (s *Store) Cancel(ctx context.Context, consumer, messageID string) (inbox.ChangeResult, error) {
	if err := s.Validate(); err != nil {
		return inbox.ChangeResult{}, err
	}

	return s.canceler.Cancel(ctx, consumer, messageID)
}

// Reschedule sets the due time of a consumer's stored message that is pending, scheduled or
// retrying. A time in the past means now. The message keeps its failure count and its position in
// its ordering key. A message in any other state, including a canceled one, is not changed.
//
// Reschedule uses the transaction of ctx and waits for locks as [Store.Cancel] does.
//
// Messages from a broker overtake an accepted message that has not run yet, until its new due time.
func (s *Store) Reschedule(ctx context.Context, consumer, messageID string, due time.Time) (inbox.ChangeResult, error) {
	if err := s.Validate(); err != nil {
		return inbox.ChangeResult{}, err
	}

	return s.canceler.Reschedule(ctx, consumer, messageID, due)
}
