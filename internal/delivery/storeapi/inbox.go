package storeapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
)

// Inbox is the protocol between the library and an inbox store. Its operations return an error if the store is invalid.
type Inbox interface {
	dedupapi.Protocol
	Leases
	Failures
	Lookups
	Ignored
	Renames
	Outcomes

	// Eraser returns the inbox's part of [Erase].
	Eraser() *erasure.Inbox
	// PauseTable returns the table of paused consumers. The store must be valid.
	PauseTable() *pauses.Table
	// PurgeLag returns the function that measures how far the oldest deletable row is past its retention. The store must
	// be valid.
	PurgeLag() purge.LagFunc
}

// Leases are the operations for messages that are handled outside a transaction.
type Leases interface {
	// TakeLease is like TryBegin for a message that will be handled outside a transaction. If the outcome is
	// [inbox.Fresh], the caller holds the returned lease after the unit of work of ctx commits. The lease lasts for d,
	// measured by the database's clock.
	//
	// TakeLease takes over an expired lease. If another delivery still holds the lease, the outcome is [inbox.InFlight]
	// and [delivery.Lease.Left] is the time remaining.
	//
	// End the lease with CompleteLease or ReleaseLease.
	TakeLease(ctx context.Context, key inbox.Key, d time.Duration, firsts *delivery.Firsts) (inbox.Outcome, delivery.Lease, error)

	// RenewLease sets the lease to expire d from now, in the unit of work of ctx. It returns [inbox.ErrLeaseLost] if
	// the caller no longer holds the lease.
	RenewLease(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error

	// CompleteLease marks a leased message as processed, in the unit of work of ctx. It returns [inbox.ErrLeaseLost] if
	// the caller no longer holds the lease. The caller must then roll back the transaction, including all writes that
	// depend on the message.
	CompleteLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error

	// IsDelivering reports whether key belongs to an accepted message that a subscriber of this store is delivering.
	IsDelivering(key inbox.Key) bool

	// CompleteAccepted marks such a message as processed, in a separate transaction that it can share with other
	// messages. The outcome is [inbox.Fresh] if it has. Otherwise the subscriber has lost its lease, and
	// [inbox.Duplicate] means that the message is already processed.
	CompleteAccepted(ctx context.Context, key inbox.Key) (inbox.Outcome, error)

	// ReleaseLease ends the lease on an unprocessed message, in the unit of work of ctx, so that the next delivery can
	// run immediately. It returns [inbox.ErrLeaseLost] if the caller no longer holds the lease.
	ReleaseLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error

	// StoreSuccess records that the handler of an unprocessed message has succeeded, although that has not committed. It
	// uses a separate transaction, and needs no lease.
	//
	// Until the message is processed or discarded, it runs no dead hook and cannot be canceled, and the duplicates of its
	// dead letter are skipped.
	StoreSuccess(ctx context.Context, key inbox.Key) error
}

// Failures are the operations that count failed deliveries, and that store retrying, blocked and dead messages.
type Failures interface {
	// Fail records a failed delivery and returns the message's total number of failed deliveries. If f.Counted is set,
	// the delivery was already counted in advance, before the handler ran, and only the error is recorded.
	//
	// Fail records nothing and returns [inbox.ErrInFlight] if the message has been erased.
	//
	// Fail uses a separate transaction, because the handler's transaction is rolled back. It does not wait for running
	// handlers, only for concurrent updates of the same message's failure count.
	Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error)

	// Uncount decrements the failure count of a message. A caller can count a delivery as failed in advance, with Fail,
	// so that a crash counts as an attempt. Uncount undoes that if the delivery was then interrupted or deferred
	// instead of failing.
	//
	// retainFirstCount leaves a count of 1 in place. It is set if the delivery repeats a stored message, to which that
	// count belongs.
	Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error

	// Forget resets the failure count of a message and deletes its last error.
	Forget(ctx context.Context, consumer, messageID string) error

	// Postpone schedules a delayed retry of a failed message. In the same transaction, it counts the failure as Fail
	// does. It returns the number of failed deliveries and the delay until the retry.
	//
	// The backoff function returns the delay for a given number of failed deliveries. If it returns 0, the failure is
	// counted but no retry is scheduled.
	//
	// After a retry is scheduled, the caller can ack the delivery: a subscriber of the consumer delivers the message
	// when it is due. An accepted message keeps its row and gets a new due time. A message from a broker is copied to
	// the consumer's retry queue. If the broker redelivers it and that delivery succeeds, the retry is skipped as a
	// duplicate.
	//
	// Postpone returns [inbox.ErrInFlight] if the delivery has lost its lease.
	Postpone(
		ctx context.Context,
		p delivery.Postponed,
		backoff func(attempts int) time.Duration,
		details delivery.Details,
	) (attempts int, wait time.Duration, err error)

	// Behind keeps a message from a broker from overtaking an earlier message with the same ordering key. Call it
	// before handling the message. If the inbox stores such an earlier message that is neither processed nor dead,
	// Behind queues the new message after it.
	//
	// The results tell the caller what to do:
	//   - kept is true: the inbox has stored the message and will deliver it in order. Ack the delivery
	//     without running the handler.
	//   - hasCopy is true: the message is a redelivery, and its own delayed retry is first in line. Run
	//     the handler, and call Retire on success to delete that retry.
	//   - Both are false: run the handler.
	//
	// Behind returns [inbox.ErrInFlight] if a subscriber is delivering the stored message and may still delete it
	// unprocessed. Call Behind again later, or nack the delivery.
	Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, hasCopy bool, err error)

	// Retire deletes a message from the retry queue after another delivery has processed it.
	Retire(ctx context.Context, key inbox.Key) error

	// Bury marks a message as dead and resets its failure count, in a separate transaction. It replaces any dead
	// message with the same consumer and ID.
	//
	// Bury changes nothing and returns [inbox.ErrInFlight] if the message is already processed or a concurrent delivery
	// is handling it. A message that Accept stored can be marked as dead only with the context of its delivery by a
	// subscriber; with any other context, Bury also returns ErrInFlight.
	//
	// If Bury would run a dead hook after a leased handler's success, it returns [delivery.ErrHadSuccess] instead.
	Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error
}

// Lookups are the queries with which the attempts stage decides what to do with a delivery.
type Lookups interface {
	delivery.OrderingLookup

	// FailureCount returns the number of failed deliveries of a message. It reads in the transaction of ctx, if there
	// is one.
	FailureCount(ctx context.Context, key inbox.Key) (int, error)

	// ReadCopy returns the retrying or dead message with the ID of key. Its Message is nil if there is none.
	ReadCopy(ctx context.Context, key inbox.Key) (identity.Copy, error)

	// FindCompensated returns the compensated message that has the ID or idempotency key of key, or nil. It also
	// returns nil if the delivery in ctx is an operator's replay. It does not use the transaction of ctx.
	FindCompensated(ctx context.Context, key inbox.Key) (*identity.Compensated, error)

	// HasTenantKeys reports whether consumer has an inbox row with both a tenant and an idempotency key. The records of
	// its dead hook count too. It does not use the transaction of ctx.
	HasTenantKeys(ctx context.Context, consumer string) (bool, error)
}

// Ignored are the operations for messages that a cqrs processor has ignored.
type Ignored interface {
	// ReadHistory returns what the failure count and the stored rows with the ID of key say about its message. It omits
	// those of a different message with that ID. It reads in the transaction of ctx, if there is one, and locks nothing.
	ReadHistory(ctx context.Context, key inbox.Key) (delivery.History, error)

	// DropIgnored undoes TryBegin for messages of one consumer, in the transaction of ctx, and returns the history of
	// each. It deletes their inbox rows, and also the stored rows of those that Accept stored. keys must not be empty.
	//
	// Only the commit may follow. anyHandlerRan is set if that commit can run the application's deferred triggers, so
	// that the store must restore the planner settings.
	DropIgnored(ctx context.Context, keys []inbox.Key, anyHandlerRan bool) ([]delivery.History, error)
}

// Renames are the operations for a consumer whose rename an earlier release has recorded in a marker row.
type Renames interface {
	// LinkFormerName makes this store's Accept and dead hooks consult the former name too.
	//
	// It reports whether inbox rows may remain that were written under the former name before the rename. Use
	// SeenFormerly to check a message against those rows.
	LinkFormerName(ctx context.Context, consumer, former string) (rowsMayRemain bool, err error)

	// SeenFormerly reports whether the key's consumer had the message under its former name, before the
	// rename. Later rows with the former name are ignored, because they belong to another service.
	//
	// A message that was processed under the former name counts as seen. A message that was only stored by Accept
	// counts too, unless key.Claim is set, which means that a subscriber is delivering it. The original is added to firsts,
	// which may be nil.
	SeenFormerly(ctx context.Context, key inbox.Key, former string, firsts *delivery.Firsts) (bool, error)
}

// SealedInbox seals a public interface that needs the whole [Inbox] protocol.
type SealedInbox interface {
	dedupapi.Sealed
	inbox() Inbox
}

// InboxHandle implements [SealedInbox] for the store that embeds it.
type InboxHandle struct {
	dedupHandle
	protocol Inbox
}

// dedupHandle keeps the embedded field unexported.
type dedupHandle = dedupapi.Handle[dedupapi.Protocol]

// NewInboxHandle returns the handle for protocol.
func NewInboxHandle(protocol Inbox) InboxHandle {
	return InboxHandle{dedupHandle: dedupapi.NewHandle(protocol), protocol: protocol}
}

func (h InboxHandle) inbox() Inbox { return h.protocol }

// InboxOf returns the protocol of store, or of the store that it embeds. It panics if that is nil or a zero value, or
// if [dedupapi.ValidateWrapper] fails.
func InboxOf(store SealedInbox) Inbox {
	dedupapi.Of(store) // for its panics
	return store.inbox()
}
