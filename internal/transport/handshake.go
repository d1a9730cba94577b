package transport

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Decoder decodes a message that was stored as unreadable. Its arguments are the payload and the
// Original field of the message's delivery.Unreadable.
type Decoder func(payload []byte, original string) (*message.Message, error)

// Handshake lets this library's subscribers send information to the router, even through wrappers.
// It is stored in the context of Subscribe.
type Handshake struct {
	// OnInbox receives the consumer and topic filter of an inbox subscriber.
	OnInbox func(consumer, topic string)
	// OnDecoder receives the decoder of a subscriber. It reports whether the router accepts that
	// subscriber's unreadable messages.
	OnDecoder func(Decoder) bool
}

type handshakeKey struct{}

// WithHandshake returns a copy of ctx that carries h, to be passed to Subscribe.
func WithHandshake(ctx context.Context, h *Handshake) context.Context {
	return context.WithValue(ctx, handshakeKey{}, h)
}

// ReportInbox calls OnInbox if ctx carries a handshake. It returns a context without the handshake.
func ReportInbox(ctx context.Context, consumer, topic string) context.Context {
	if h, _ := ctx.Value(handshakeKey{}).(*Handshake); h != nil {
		h.OnInbox(consumer, topic)
	}
	return WithHandshake(ctx, nil)
}

// OfferDecoder calls OnDecoder if ctx carries a handshake. It reports whether the subscription must
// deliver the messages that it cannot decode.
func OfferDecoder(ctx context.Context, d Decoder) bool {
	h, _ := ctx.Value(handshakeKey{}).(*Handshake)
	return h != nil && h.OnDecoder(d)
}
