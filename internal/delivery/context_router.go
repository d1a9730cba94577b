package delivery

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
)

// Watermill's router puts the handler's name, its topics, and the names of its subscriber and publisher in the context
// of each message. This file recognizes and copies those values.
//
// They must be told apart from the values that a broker's subscriber sets. A retry from the inbox gets the router's
// values again, but not the subscriber's, so a key or metadata that depends on the latter must be stored with the
// message.

// ContextKeyOf returns the unexported context key that lookup reads. It calls lookup with a context that records the
// key. If lookup reads several keys, the result is the last.
//
// Watermill and watermill-sql export only accessors for their context values. The library needs the keys themselves, to
// set such a value or to recognize a lookup of it.
func ContextKeyOf(lookup func(context.Context)) any {
	var lastKey any
	lookup(ctxvalue.WithLookup(context.Background(), func(_ context.Context, key any) any {
		lastKey = key
		return nil
	}))
	return lastKey
}

// routerKeys are the context keys of Watermill's router. They are unexported, so they are recorded when Watermill's
// accessors read them. Any other key counts as the subscriber's. That is the safe assumption, because the library then
// does not rely on a retry to have the value.
var routerKeys = keysReadBy(
	message.HandlerNameFromCtx,
	message.PublisherNameFromCtx,
	message.SubscriberNameFromCtx,
	message.SubscribeTopicFromCtx,
	message.PublishTopicFromCtx,
)

// handlerNameKey is the key of the handler's name. [OfMessage] reads that name in every call, so a Delivery caches
// its value.
var handlerNameKey = keysReadBy(message.HandlerNameFromCtx)[0]

// IsRouterKey reports whether key is a context key of Watermill's router. A value with such a key is also available
// when the inbox retries the message.
func IsRouterKey(key any) bool { return slices.Contains(routerKeys, key) }

// RouterValuesOf returns a lookup that adds the values of Watermill's router in ctx to those of another context.
//
// Watermill adds them in a subscriber decorator, which costs a goroutine and one context per value. Package router
// bypasses that decorator. The values are the same for all messages of a handler, so it reads them once, and adds them
// to each message with one context.
func RouterValuesOf(ctx context.Context) ctxvalue.Lookup {
	values := make([]any, len(routerKeys))
	for i, key := range routerKeys {
		values[i] = ctx.Value(key)
	}

	return func(parent context.Context, key any) any {
		if i := slices.Index(routerKeys, key); i >= 0 && values[i] != nil {
			return values[i]
		}
		return parent.Value(key)
	}
}

// keysReadBy returns the context key that each accessor reads.
func keysReadBy(accessors ...func(context.Context) string) (keys []any) {
	for _, read := range accessors {
		keys = append(keys, ContextKeyOf(func(ctx context.Context) { read(ctx) }))
	}
	return keys
}

// OnlyRouterValues returns ctx without any value but those of Watermill's router, such as the topic. Package identity
// uses it to build a blank message of the same subscription, which shows whether the application's MessageID function
// depends on the message at all.
func OnlyRouterValues(ctx context.Context) context.Context {
	return ctxvalue.WithLookup(ctx, func(parent context.Context, key any) any {
		if IsRouterKey(key) {
			return parent.Value(key)
		}
		return nil
	})
}
