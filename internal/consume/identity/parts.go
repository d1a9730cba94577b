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

// A PartStore persists what package rewriting has learned about split messages, so that it survives a restart.
//
// A middleware can give one part the ID of the whole message. Once that part commits, the message looks processed, so a
// failure or a crash could lose its other parts. A consumer for which that has happened is called splitting.
type PartStore interface {
	// MarkSplitting records permanently that a middleware of the consumer has given a message's own ID to a part. Other
	// processes then protect the remaining parts without first having to observe a split.
	MarkSplitting(ctx context.Context, consumer string) error
	// IsSplitting reports whether MarkSplitting was called for the consumer.
	IsSplitting(ctx context.Context, consumer string) (bool, error)
	// KeepRemainder adds the unprocessed rest of a split message to the retry queue, due after wait, in a savepoint of
	// the transaction of ctx. It is called in the transaction of a part that marks the whole message as processed. If
	// the process crashes after that commit, only the new row still delivers the later parts.
	KeepRemainder(ctx context.Context, p inbox.Postponed, details delivery.Details, wait time.Duration) error
}

// PartsOf returns the IDs in [rowformat.Origin.Parts]. That field is a URL query with one "id" entry per part.
func PartsOf(origin rowformat.Origin) []string {
	parts, _ := url.ParseQuery(origin.Parts) // malformed entries are left out
	return parts["id"]
}
