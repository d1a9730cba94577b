// Package storeapi declares the protocols between the library and its stores: the operations that a store does not
// export.
//
// A store embeds a handle, whose unexported method returns the protocol. That method is also part of the public store
// interfaces, which seals them. An application's wrapper can implement such an interface only by embedding a store or
// the interface, and so inherits the whole protocol.
//
// The library calls a store's exported methods on the value that the application has passed, never through a protocol,
// so that a wrapper can override them.
//
// The two handles have methods with different names. A wrapper may embed both stores or a unit of work, and Go does not
// promote a method that two embedded fields have at the same depth.
package storeapi

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
)

// Erase erases the messages that e selects from the inbox store in and the outbox store out. A nil store is skipped.
func Erase(ctx context.Context, in, out erasure.Store, e inbox.Erasure) erasure.Result {
	var inboxPart *erasure.Inbox
	if sealed, ok := in.(SealedInbox); ok {
		inboxPart = InboxOf(sealed).Eraser()
	}

	var outboxPart *erasure.Outbox
	if owner, ok := out.(OutboxOwner); ok {
		outboxPart = OutboxOf(owner).Erase
	}

	return erasure.Run(ctx, inboxPart, outboxPart, e)
}
