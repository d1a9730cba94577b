package transport

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// KeyFunc returns the ordering key of a message, or "" if it has none.
type KeyFunc func(*message.Message) string

// OfferKeyOrder tells the router that a concurrent subscriber can keep the order of each key. If the
// result is not nil, the subscriber must deliver a message only after the previous message with the
// same key was acked. It is nil if ctx has no [Handshake] or the handler has no ordering keys.
func OfferKeyOrder(ctx context.Context) KeyFunc {
	if h, _ := ctx.Value(handshakeKey{}).(*Handshake); h != nil && h.OnKeyOrder != nil {
		return h.OnKeyOrder()
	}
	return nil
}

type laneKey struct{}

// WithLane returns a message context that records the key by which the subscriber has ordered the
// message.
func WithLane(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, laneKey{}, key)
}

// LaneIn returns the key that [WithLane] recorded in ctx, and whether there is one.
func LaneIn(ctx context.Context) (key string, ok bool) {
	key, ok = ctx.Value(laneKey{}).(string)
	return key, ok
}
