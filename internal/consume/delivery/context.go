package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// This file makes a Delivery the context of its message.

// parentCache holds the properties of the parent context that every stage and statement reads. Each read would
// otherwise pass through all contexts of the subscriber. The zero value caches nothing.
type parentCache struct {
	handlerName any
	done        <-chan struct{} // the deadline is valid only if done is set
	deadline    time.Time
	hasDeadline bool
}

func cacheOf(ctx context.Context) parentCache {
	c := parentCache{handlerName: ctx.Value(handlerNameKey), done: ctx.Done()}
	c.deadline, c.hasDeadline = ctx.Deadline()
	return c
}

// Deadline implements context.Context.
func (d *Delivery) Deadline() (time.Time, bool) {
	if d.parent.done == nil {
		return d.Context.Deadline()
	}
	return d.parent.deadline, d.parent.hasDeadline
}

// Done implements context.Context.
func (d *Delivery) Done() <-chan struct{} {
	if d.parent.done == nil {
		return d.Context.Done()
	}
	return d.parent.done
}

type deliveryKey struct{}

// Value implements context.Context. It also notes whether a subscriber decorator reads a value that a retry from
// the inbox will lack; see [Delivery.TransportMetadata].
func (d *Delivery) Value(key any) any {
	if key == (deliveryKey{}) {
		return d
	}
	if key == (txmark.ObserverKey{}) {
		return &d.effects
	}
	if d.parent.handlerName != nil && key == handlerNameKey {
		return d.parent.handlerName
	}

	value := d.Context.Value(key)
	if value != nil && d.decorating.Load() {
		// Watermill's router and the subscription also supply their values to a retry.
		setByTransport := !IsRouterKey(key) && d.Subscription.Value(key) == nil
		if setByTransport {
			d.transportRead.Store(true)
		}
	}

	return value
}

type markKey struct{}

// Mark saves ctx, the context with which a subscriber delivered a message, as a value in the
// returned context. [From] retrieves it from any derived context.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, markKey{}, ctx) }

// From returns the context with which the subscriber delivered the message, as saved by [Mark], or
// context.Background if none was saved.
func From(ctx context.Context) context.Context {
	if delivered, ok := ctx.Value(markKey{}).(context.Context); ok {
		return delivered
	}
	return context.Background()
}

// WithValuesOf returns a context that takes its cancellation and deadline from the first argument,
// and its values from the second.
func WithValuesOf(ctx, values context.Context) context.Context {
	return valuesContext{Context: ctx, values: values}
}

// valuesContext is the result of [WithValuesOf].
type valuesContext struct {
	context.Context
	values context.Context
}

func (c valuesContext) Value(key any) any { return c.values.Value(key) }

// AfterFunc lets package context derive contexts from c without starting a goroutine for each.
func (c valuesContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.Context, f) }

// KeyOf returns the unexported context key that lookup reads. It calls lookup with a context that records the key.
func KeyOf(lookup func(context.Context)) any {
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

// WithoutTransport returns ctx without the per-message values that the broker's subscriber set. The
// result simulates the context of a retry from the inbox, which lacks those values. Values from the
// subscription's context and from Watermill's router remain.
func (d *Delivery) WithoutTransport(ctx context.Context) context.Context {
	return withoutTransportContext{Context: ctx, delivery: d}
}

// TransportMetadata returns the metadata entries that Watermill's subscriber decorators added,
// encoded for storage, if a decorator read a context value set by the broker's subscriber. A retry
// from the inbox lacks that value, so the decorators could not add the entries again. If no
// decorator read such a value, it returns "".
func (d *Delivery) TransportMetadata(decorated message.Metadata) string {
	if !d.transportRead.Load() {
		return ""
	}
	return rowformat.AddedMetadata(d.Original.Metadata, decorated)
}

// withoutTransportContext is the result of [Delivery.WithoutTransport].
type withoutTransportContext struct {
	context.Context
	delivery *Delivery
}

// routerKeys are the context keys of Watermill's router. They are unexported, so they are recorded when
// Watermill's accessors read them. Any other key counts as the subscriber's, which is the safe assumption.
var routerKeys = keysReadBy(
	message.HandlerNameFromCtx,
	message.PublisherNameFromCtx,
	message.SubscriberNameFromCtx,
	message.SubscribeTopicFromCtx,
	message.PublishTopicFromCtx,
)

var handlerNameKey = keysReadBy(message.HandlerNameFromCtx)[0]

// IsRouterKey reports whether key is a context key of Watermill's router.
func IsRouterKey(key any) bool { return slices.Contains(routerKeys, key) }

// RouterValues are the values that Watermill's router adds to the context of each message of a handler.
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

// routerValuesContext is the result of [RouterValues.AddTo].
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

// keysReadBy returns the context key of each accessor.
func keysReadBy(accessors ...func(context.Context) string) (keys []any) {
	for _, read := range accessors {
		keys = append(keys, KeyOf(func(ctx context.Context) { read(ctx) }))
	}
	return keys
}

func (m withoutTransportContext) Value(key any) any {
	// A value that the delivery's parent lacks was added later, so it does not come from the subscriber.
	inParent := m.delivery.Context.Value(key) != nil
	if !inParent || IsRouterKey(key) {
		return m.Context.Value(key)
	}

	// Of the subscriber's values, a retry has only those of the subscription.
	if m.delivery.Subscription == nil {
		return nil
	}
	return m.delivery.Subscription.Value(key)
}

// OnlyRouterValues returns ctx without any value but those of Watermill's router, such as the topic.
func OnlyRouterValues(ctx context.Context) context.Context {
	return onlyRouterValuesContext{Context: ctx}
}

// onlyRouterValuesContext is the result of [OnlyRouterValues].
type onlyRouterValuesContext struct{ context.Context }

func (r onlyRouterValuesContext) Value(key any) any {
	if IsRouterKey(key) {
		return r.Context.Value(key)
	}
	return nil
}
