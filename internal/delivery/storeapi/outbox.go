package storeapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
)

// Outbox is the internal API of an outbox store.
type Outbox struct {
	OutboxProtocol

	PurgeLag purge.LagFunc   // measures how far the oldest deletable row is past its retention
	Erase    *erasure.Outbox // is the outbox's part of [Erase]
	Pauses   *pauses.Table   // holds the paused topics
}

// OutboxProtocol has the operations that a forwarder and the stages need, beside the store's exported methods.
//
// Renew and Reject return the number of rows changed, and follow the rules of outboxstore.Store.Complete.
type OutboxProtocol interface {
	// Renew sets the leases to expire after the duration lease, measured from now on the database clock.
	Renew(ctx context.Context, leases []storage.Lease, lease time.Duration) (int, error)
	// Reject records a rejection for each row. A row that reaches its Allowed number of rejections becomes dead. Any
	// other row is retried after its Delay, or after its lease expires if Hold is set.
	Reject(ctx context.Context, rejections []storage.Rejection) (int, error)
	// ExamineKeys tells the store that leases with these ordering keys have ended, so the next rows of those keys may be
	// claimable. Claims with a topic filter would otherwise find them only in an occasional search.
	ExamineKeys(keys []string)

	// Wake returns a channel that is signaled when rows may have become due, such as after Requeue or after the commit
	// of an Append on this store. Commits of joined transactions are not signaled. The channel buffers one signal, so a
	// busy forwarder does not miss a wakeup.
	Wake() <-chan struct{}
	// WakeUp signals that channel, and makes the next claim search all due times. Call it after making rows due without
	// Append.
	WakeUp()

	// Collect is for handlers that run outside a transaction. It returns a context in which the store's publisher
	// buffers messages in memory instead of inserting them. Cancel and Reschedule apply to the buffered messages if they
	// are called with that context. Messages that are published in a unit of work on this database are not buffered.
	Collect(ctx context.Context) (collecting context.Context, buffer Collected)
}

// Collected is the buffer of a call of Collect. Each of its methods stops the buffering.
type Collected interface {
	// Insert inserts the messages, in publish order, in the unit of work of ctx. If that transaction is rolled back,
	// Insert can be called again with a new one.
	Insert(ctx context.Context) error

	// Close reports whether Insert has anything to write.
	Close() (hasEntries bool)
}

// OutboxHandle is embedded by an outbox store.
type OutboxHandle backend.Handle[Outbox]

// Handle returns the value that the store embeds.
func (api Outbox) Handle() OutboxHandle { return OutboxHandle(backend.New(api)) }

func (h OutboxHandle) outbox() Outbox { return backend.Of(backend.Handle[Outbox](h)) }

// An OutboxOwner is an outbox store, or a type that embeds one. A public interface embeds OutboxOwner to be sealed.
type OutboxOwner interface{ outbox() Outbox }

// OutboxOf returns the API of store, which must have passed its Validate method.
func OutboxOf(store OutboxOwner) Outbox { return store.outbox() }
