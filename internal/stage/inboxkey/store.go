package inboxkey

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
)

// Store mirrors middleware.InboxStore, which documents the methods.
type Store interface {
	TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error)
	Complete(ctx context.Context, key inbox.Key) error
	Abandon(ctx context.Context, key inbox.Key) (bool, error)
}

// TryBegin calls store.TryBegin, and also returns the original of a duplicate.
//
// A wrapper that inherits the protocol must pass the key on unchanged, because the protocol's operations bypass it. The
// store then rejects another key. An application's own store has no such operations, and may change keys.
func TryBegin(ctx context.Context, store Store, key *inbox.Key) (inbox.Outcome, *delivery.Firsts, error) {
	var fixedKey *inbox.Key
	if _, hasProtocol := store.(dedupapi.Sealed); hasProtocol {
		fixedKey = key
	}

	ctx, firsts := delivery.WithFixedKey(ctx, fixedKey)
	outcome, err := store.TryBegin(ctx, *key)
	return outcome, firsts, err
}
