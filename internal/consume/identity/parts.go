package identity

import (
	"context"
	"net/url"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// This file has what the inbox store needs to know about messages that a middleware splits into parts.
// The stages' side is in package middleware/internal/rewriting.

// A PartStore persists the knowledge about split messages.
type PartStore interface {
	// MarkSplitting records that a middleware of the consumer has given a message's own ID to a part.
	MarkSplitting(ctx context.Context, consumer string) error
	// IsSplitting reports whether MarkSplitting was called for the consumer.
	IsSplitting(ctx context.Context, consumer string) (bool, error)
	// KeepRemainder adds the unprocessed rest of a split message to the retry queue, in a savepoint of the
	// transaction of ctx.
	KeepRemainder(ctx context.Context, p inbox.Postponed, details delivery.Details, wait time.Duration) error
}

// PartsOf returns the IDs in [rowformat.Origin.Parts].
func PartsOf(origin rowformat.Origin) []string {
	parts, _ := url.ParseQuery(origin.Parts) // malformed entries are left out
	return parts["id"]
}
