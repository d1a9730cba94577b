package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Lane describes the stored messages that are ahead of a message. A lane is the sequence of a consumer's stored
// messages with one ordering key, which are delivered one at a time.
type Lane struct {
	// Key is the ordering key under which they are stored.
	Key string
	// FirstMessageID is the ID of the first of them, or empty if there are none.
	FirstMessageID string
	// UsesSharedKey is set if the message gets [Details.TopicKey] or [RecordKeys.Partition] instead of its ordering key.
	UsesSharedKey bool
}

// OrderingLookup lets the stages look up ordering keys in the inbox store. The store's public method Behind, which stores a
// message behind earlier ones with its ordering key, cannot return these results.
type OrderingLookup interface {
	// Lane returns the lane in which Behind would store p.
	Lane(ctx context.Context, p inbox.Postponed, details Details) (Lane, error)
	// Summarize returns the zero Summary if it cannot read one. ctx belongs to a router's delivery.
	Summarize(ctx context.Context, consumer string) Summary
}
