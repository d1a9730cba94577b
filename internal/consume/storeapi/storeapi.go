// Package storeapi declares the operations that the built-in stores offer only to the library.
//
// It extends package backend to stores that an application has wrapped. Each handle has a method with
// its own name, which Go promotes even if the wrapper also embeds a unit of work or the other store.
package storeapi

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/purge"
)

// A store fills in an [Inbox] or [Outbox], and embeds the handle of that value. A handle has only unexported methods,
// so it adds nothing to the store's public API. The library gets the operations back with [InboxOf] or [OutboxOf].

// Inbox is the internal API of an inbox store. A field is nil if the store lacks the operation.
type Inbox struct {
	Lanes    delivery.Lanes
	Parts    identity.PartStore
	ReadCopy identity.CopyReader
	MoveCopy identity.CopyMover
	Intakes  delivery.IntakeStore
	PurgeLag purge.Probe
	Erase    erasure.Inbox
}

// Outbox is the internal API of an outbox store. A field is nil if the store lacks the operation.
type Outbox struct {
	PurgeLag purge.Probe
	Erase    *erasure.Outbox
	// Wake wakes the forwarders of an inbox queue. Unlike the store's WakeUp, it lets their next claim resume where the
	// last one stopped, which is cheaper than a search from the start.
	Wake chan<- struct{}
}

// InboxHandle is embedded by an inbox store.
type InboxHandle backend.Handle[Inbox]

// OutboxHandle is embedded by an outbox store.
type OutboxHandle backend.Handle[Outbox]

// Handle returns the value that the store embeds.
func (api Inbox) Handle() InboxHandle { return InboxHandle(backend.New(api)) }

// Handle returns the value that the store embeds.
func (api Outbox) Handle() OutboxHandle { return OutboxHandle(backend.New(api)) }

func (h InboxHandle) inbox() Inbox { return backend.Of(backend.Handle[Inbox](h)) }

func (h OutboxHandle) outbox() Outbox { return backend.Of(backend.Handle[Outbox](h)) }

// InboxOf returns the API of store or of the store that it wraps. It is empty for a custom store.
func InboxOf[T any](store T) Inbox {
	if s, ok := unwrap.As[interface{ inbox() Inbox }](store); ok {
		return s.inbox()
	}
	return Inbox{}
}

// OutboxOf is like [InboxOf] for an outbox.
func OutboxOf[T any](store T) Outbox {
	if s, ok := unwrap.As[interface{ outbox() Outbox }](store); ok {
		return s.outbox()
	}
	return Outbox{}
}

// Erase calls [erasure.Run] with the SQL stores in and out. A nil store is skipped.
// The result includes the row-level security of both stores.
func Erase(ctx context.Context, in, out erasure.Store, e inbox.Erasure) erasure.Result {
	r := erasure.Run(ctx, InboxOf(in).Erase, OutboxOf(out).Erase, e)
	r.AddRowSecurity(ctx, in, out)
	return r
}
