// Package dedupapi declares the part of the inbox store's protocol that deduplication needs. Package storeapi has the
// rest, so a stage that imports only this package cannot reach failures, leases or erasure.
package dedupapi

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Protocol has the operations that inboxstore.Disabled has too. An operation that takes a
// [delivery.Firsts], which may be nil, adds the original of each duplicate to it.
type Protocol interface {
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

// Sealed seals a public interface that needs only [Protocol].
type Sealed interface{ dedup() Protocol }

// Handle implements [Sealed] for the store that embeds it. The protocol of a zero Handle is the zero T.
type Handle[T Protocol] struct{ protocol T }

// NewHandle returns the handle for protocol.
func NewHandle(protocol Protocol) Handle[Protocol] { return Handle[Protocol]{protocol: protocol} }

func (h Handle[T]) dedup() Protocol { return h.protocol }

// Of returns the protocol of store, or of the store that it embeds. It panics if that is nil or a zero value, or if
// [ValidateWrapper] fails. The router and Chain return an error before they get here.
func Of(store Sealed) Protocol {
	protocol, ok := Find(store)
	if !ok {
		panic("the inbox store is nil; pass inboxstore.New(work)")
	}

	if err := ValidateWrapper(store); err != nil {
		panic(err)
	}
	return protocol
}

// Find is like [Of] for a middleware.InboxStore, which an application can implement. It returns false if
// store has no protocol.
func Find(store any) (Protocol, bool) {
	sealed, ok := store.(Sealed)
	if !ok || introspect.IsNil(store) {
		return nil, false
	}

	protocol := sealed.dedup()
	return protocol, protocol != nil
}

// ValidateWrapper returns an error if store has a method that looks like an override of the protocol, but would be
// bypassed. Such a method still compiles if it does not call the store, and if its signature has only public types.
func ValidateWrapper(store Sealed) error {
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
