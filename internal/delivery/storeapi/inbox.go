package storeapi

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Dedup is the part of the inbox's protocol that inboxstore.Disabled has too. An operation that takes a
// [delivery.Firsts], which may be nil, adds the original of each duplicate to it.
type Dedup interface {
	// Seen reports whether the consumer has already processed or accepted a message. It is a fast path for deliveries
	// that are likely to be duplicates: it uses no transaction and waits for no lock, so it needs one round trip where
	// TryBegin needs three.
	//
	// True means that the delivery can be skipped. False is inconclusive, because the message may be running, dead or
	// new; call TryBegin to decide. Seen always returns false if the driver does not implement uow.Looker.
	Seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error)

	// TryBeginBatch is like TryBegin for up to inboxstore.MaxBatch messages of one consumer. It returns one outcome per
	// key, in the same order.
	//
	// If two keys identify the same new message, the first is [inbox.Fresh] and the second is [inbox.Duplicate]. The
	// second outcome is valid only if the transaction commits.
	//
	// If another delivery locks one of the rows for longer than LockWait, the error has the class dialect.LockTimeout
	// and does not identify the message. Call TryBegin for each message separately in that case.
	//
	// A batch of new messages from a broker costs one SQL statement. Duplicates add one statement in total, and so do
	// accepted messages. Each delayed retry of a message from a broker adds one statement.
	TryBeginBatch(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]inbox.Outcome, error)

	// TryBeginShared is like TryBeginBatch for a shared transaction, in which the handlers of the messages run one
	// after another.
	//
	// All inbox rows are inserted before the first handler runs. If a handler committed the transaction, the remaining
	// messages would wrongly count as processed. To prevent this, any commit fails and rolls the transaction back until
	// the returned end function is called. Call end after the last handler, before committing.
	//
	// If the store cannot block commits in this way, TryBeginShared writes nothing and returns
	// [errors.ErrUnsupported].
	TryBeginShared(
		ctx context.Context,
		keys []inbox.Key,
		firsts *delivery.Firsts,
	) (outcomes []inbox.Outcome, end func(context.Context) error, err error)

	// LockWait returns how long TryBegin waits for another delivery of the same message.
	LockWait() time.Duration

	// UnitOfWork returns the store's unit of work. It is nil for inboxstore.Disabled, which writes no inbox rows.
	UnitOfWork() *uow.UnitOfWork

	// Intakes returns the operations that only throttle.Intake calls. It is nil for inboxstore.Disabled and for an invalid store.
	Intakes() delivery.IntakeStore

	// Unwrapped returns the store itself, without the application's wrappers.
	Unwrapped() any
}

// Inbox is the protocol between the library and an inbox store. Its operations return an error if the store is invalid.
type Inbox interface {
	Dedup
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

// SealedDedup seals a public interface that needs only [Dedup].
type SealedDedup interface{ dedup() Dedup }

// SealedInbox seals a public interface that needs the whole [Inbox] protocol.
type SealedInbox interface {
	SealedDedup
	inbox() Inbox
}

// InboxHandle implements [SealedInbox] for the store that embeds it.
type InboxHandle struct{ protocol Inbox }

// NewInboxHandle returns the handle for protocol.
func NewInboxHandle(protocol Inbox) InboxHandle { return InboxHandle{protocol: protocol} }

func (h InboxHandle) inbox() Inbox { return h.protocol }
func (h InboxHandle) dedup() Dedup { return h.protocol }

// DedupHandle implements [SealedDedup] for a store that has no constructor. Its protocol is the zero T.
type DedupHandle[T Dedup] struct{ protocol T }

func (h DedupHandle[T]) dedup() Dedup { return h.protocol }

// noInbox is the panic for a nil or zero store. The router and Chain return an error before they get here.
const noInbox = "the inbox store is nil; pass inboxstore.New(work)"

// InboxOf returns the protocol of store, or of the store that it embeds. It panics if that is nil or a zero value, or
// if [ValidateWrapper] fails.
func InboxOf(store SealedInbox) Inbox {
	DedupOf(store) // for its panics
	return store.inbox()
}

// DedupOf is like [InboxOf] for the [Dedup] operations.
func DedupOf(store SealedDedup) Dedup {
	protocol, ok := FindDedup(store)
	if !ok {
		panic(noInbox)
	}
	if err := ValidateWrapper(store); err != nil {
		panic(err)
	}
	return protocol
}

// ValidateWrapper returns an error if store has a method that looks like an override of the protocol, but would be
// bypassed. Such a method still compiles if it does not call the store, and if its signature has only public types.
func ValidateWrapper(store SealedDedup) error {
	var method string
	switch store.(type) {
	case interface {
		Bury(context.Context, inbox.Dead) error
	}:
		method = "Bury"
	case interface {
		TryBeginBatch(context.Context, []inbox.Key) ([]inbox.Outcome, error)
	}:
		method = "TryBeginBatch"
	case interface {
		Seen(context.Context, inbox.Key) (bool, error)
	}:
		method = "Seen"
	default:
		return nil
	}

	return fmt.Errorf("the inbox store %T has the method %s, which the library never calls; "+
		"remove or rename it, and see docs/behavior/middlewares-and-wrappers.md#store-wrappers", store, method)
}

// FindDedup is like [DedupOf] for a middleware.InboxStore, which an application can implement. It returns false if
// store has no protocol.
func FindDedup(store any) (Dedup, bool) {
	sealed, ok := store.(SealedDedup)
	if !ok || introspect.IsNil(store) {
		return nil, false
	}

	protocol := sealed.dedup()
	return protocol, protocol != nil
}
