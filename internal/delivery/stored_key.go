package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

type deliveredKeyContextKey struct{}

// deliveredKey is the context value that holds the key and the UUID of the message being delivered.
type deliveredKey struct {
	uuid string
	key  inbox.Key
}

// WithKey returns the context of a message that the inbox delivers from its table. The middlewares of key.Consumer
// deduplicate that message with key, because a key computed from the message could differ from the stored one.
//
// uuid is the UUID of the message, which differs from key.MessageID if a MessageID function has derived the ID.
func WithKey(ctx context.Context, uuid string, key inbox.Key) context.Context {
	return context.WithValue(ctx, deliveredKeyContextKey{}, deliveredKey{uuid: uuid, key: key})
}

// KeyFrom returns the key that [WithKey] stored in ctx, and reports whether it was
// found. The key is returned only if both consumer and uuid match, because an in-process broker can
// pass the context of one message along with a different message.
func KeyFrom(ctx context.Context, consumer, uuid string) (inbox.Key, bool) {
	d, found := ctx.Value(deliveredKeyContextKey{}).(deliveredKey)
	if !found || d.key.Consumer != consumer || d.uuid != uuid {
		return inbox.Key{}, false
	}
	return d.key, true
}

// ConsumerFrom returns the consumer of the key that [WithKey] stored in ctx, or ""
// if there is no key. Unlike [KeyFrom], it does not check the message's UUID, so the caller must
// know that ctx belongs to the current delivery.
func ConsumerFrom(ctx context.Context) string {
	d, _ := ctx.Value(deliveredKeyContextKey{}).(deliveredKey)
	return d.key.Consumer
}
