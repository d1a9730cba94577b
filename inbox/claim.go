package inbox

import "context"

// Claim is a store's lease on a stored message that the inbox is delivering, such as an accepted
// message or a delayed retry. It is opaque to all code except the store that created it. String
// identifies the row.
type Claim interface{ String() string }

type deliveredKeyContextKey struct{}

// deliveredKey is the context value that holds the key and the UUID of the message being delivered.
type deliveredKey struct {
	uuid string
	key  Key
}

// WithKey returns a context that carries key, for delivering a message that the inbox has stored in
// its table. The middlewares of key.Consumer then deduplicate that message with key. A key computed
// from the message could differ from the key under which the message was stored.
func WithKey(ctx context.Context, key Key) context.Context {
	return WithKeyOf(ctx, key.MessageID, key)
}

// WithKeyOf is like [WithKey], but for a message whose UUID differs from key.MessageID, for example because a
// MessageID function has derived the ID. uuid is the UUID of the delivered message, which [KeyFrom] compares.
func WithKeyOf(ctx context.Context, uuid string, key Key) context.Context {
	return context.WithValue(ctx, deliveredKeyContextKey{}, deliveredKey{uuid: uuid, key: key})
}

// KeyFrom returns the key that [WithKey] or [WithKeyOf] stored in ctx, and reports whether it was
// found. The key is returned only if both consumer and uuid match, because an in-process broker can
// pass the context of one message along with a different message.
func KeyFrom(ctx context.Context, consumer, uuid string) (Key, bool) {
	d, found := ctx.Value(deliveredKeyContextKey{}).(deliveredKey)
	if !found || d.key.Consumer != consumer || d.uuid != uuid {
		return Key{}, false
	}
	return d.key, true
}

// ConsumerFrom returns the consumer of the key that [WithKey] or [WithKeyOf] stored in ctx, or ""
// if there is no key. Unlike [KeyFrom], it does not check the message's UUID, so the caller must
// know that ctx belongs to the current delivery.
func ConsumerFrom(ctx context.Context) string {
	d, _ := ctx.Value(deliveredKeyContextKey{}).(deliveredKey)
	return d.key.Consumer
}
