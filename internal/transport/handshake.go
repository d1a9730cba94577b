package transport

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Decoder decodes a stored message again from its payload and the Original of its delivery.Unreadable.
type Decoder func(payload []byte, original string) (*message.Message, error)

// Handshake lets this library's subscribers report to the router through any wrappers. It travels in the context of Subscribe.
type Handshake struct {
	// OnInbox receives the consumer and topic filter of an inbox subscriber.
	OnInbox func(consumer, topic string)
	// OnDecoder receives the decoder of a subscriber. It reports whether the router accepts that subscriber's unreadable messages.
	OnDecoder func(Decoder) bool
}

type handshakeKey struct{}

// WithHandshake returns the context for Subscribe.
func WithHandshake(ctx context.Context, h *Handshake) context.Context {
	return context.WithValue(ctx, handshakeKey{}, h)
}

// ReportInbox calls OnInbox, and returns a context without the handshake.
func ReportInbox(ctx context.Context, consumer, topic string) context.Context {
	if h, _ := ctx.Value(handshakeKey{}).(*Handshake); h != nil {
		h.OnInbox(consumer, topic)
	}
	return WithHandshake(ctx, nil)
}

// OfferDecoder calls OnDecoder, and reports whether the subscription must deliver messages that it cannot decode.
func OfferDecoder(ctx context.Context, d Decoder) bool {
	h, _ := ctx.Value(handshakeKey{}).(*Handshake)
	return h != nil && h.OnDecoder(d)
}
