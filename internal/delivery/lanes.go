package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Lane describes the stored messages that are ahead of a message.
type Lane struct {
	// Key is the ordering key under which they are stored.
	Key string
	// Head is the ID of the first of them, or empty if there are none.
	Head string
	// Merged is set if the message gets [Details.TopicKey] or [RecordKeys.Partition] instead of its ordering key.
	Merged bool
}

// Lanes answers the questions about ordering keys for which the signature of Behind has no result.
type Lanes interface {
	// Lane returns the lane in which Behind would store p.
	Lane(ctx context.Context, p inbox.Postponed, details Details) (Lane, error)
	// Summarize returns the zero Summary if it cannot read one. ctx belongs to a router's delivery.
	Summarize(ctx context.Context, consumer string) Summary
}

// A LanesSource is embedded by a store, so that the store needs no exported method.
type LanesSource func() Lanes

func (s LanesSource) lanes() Lanes { return s() }

// LanesOf returns the Lanes of store, or nil.
func LanesOf[T any](store T) Lanes {
	if s, ok := unwrap.As[interface{ lanes() Lanes }](store); ok {
		return s.lanes()
	}
	return nil
}
