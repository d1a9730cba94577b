package delivery

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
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
	recorder := &keyRecorder{Context: context.Background()}
	lookup(recorder)
	return recorder.key
}

// keyRecorder is a context without values that records the last key that was looked up.
type keyRecorder struct {
	context.Context
	key any
}

func (s *keyRecorder) Value(key any) any {
	s.key = key
	return nil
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

// RouterValues are the values that Watermill's router adds to the context of each message of a handler.
//
// Watermill adds them in a subscriber decorator, which costs a goroutine and one context per value. Package router
// bypasses that decorator. The values are the same for all messages of a handler, so it reads them once with
// [RouterValuesOf], and adds them to each message with [RouterValues.AddTo].
type RouterValues struct {
	keys, values []any // values[i] belongs to keys[i]
}

// RouterValuesOf returns the values of Watermill's router in ctx.
func RouterValuesOf(ctx context.Context) *RouterValues {
	v := &RouterValues{}
	for _, key := range routerKeys {
		if value := ctx.Value(key); value != nil {
			v.keys = append(v.keys, key)
			v.values = append(v.values, value)
		}
	}
	return v
}

// AddTo returns ctx with the values. It allocates one context for all values.
func (v *RouterValues) AddTo(ctx context.Context) context.Context {
	return &routerValuesContext{Context: ctx, RouterValues: v}
}

type routerValuesContext struct {
	context.Context
	*RouterValues
}

func (r *routerValuesContext) Value(key any) any {
	if i := slices.Index(r.keys, key); i >= 0 {
		return r.values[i]
	}
	return r.Context.Value(key)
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
	return onlyRouterValuesContext{Context: ctx}
}

type onlyRouterValuesContext struct{ context.Context }

func (r onlyRouterValuesContext) Value(key any) any {
	if IsRouterKey(key) {
		return r.Context.Value(key)
	}
	return nil
}
