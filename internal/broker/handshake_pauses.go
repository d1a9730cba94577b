package broker

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

// SharePauses returns a context whose [Handshake] also offers the router's cache of pauses. ctx must have a Handshake.
// Use the result only for a subscriber of the store that cache reads. The inbox subscriber then sees the same pauses as
// the handler's stages, and claims no rows for a paused consumer.
func SharePauses(ctx context.Context, cache *pauses.Cache) context.Context {
	h := *ctx.Value(handshakeKey{}).(*Handshake) // a copy, so that users of ctx do not get the cache
	h.pauses = cache
	return WithHandshake(ctx, &h)
}

// PausesIn returns the cache from [SharePauses], or nil.
func PausesIn(ctx context.Context) *pauses.Cache {
	if h := handshakeIn(ctx); h != nil {
		return h.pauses
	}
	return nil
}
