package delivery

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// WithoutTransport returns ctx without the per-message values that the broker's subscriber set. The
// result simulates the context of a retry from the inbox, which lacks those values. Values from the
// subscription's context and from Watermill's router remain.
func (d *Delivery) WithoutTransport(ctx context.Context) context.Context { return masked{ctx, d} }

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

type masked struct {
	context.Context
	delivery *Delivery
}

// routerKeys are the context keys of Watermill's router. They are unexported, so they are recorded when
// Watermill's accessors read them. Any other key counts as the subscriber's, which is the safe assumption.
var routerKeys = keysReadBy(message.HandlerNameFromCtx, message.PublisherNameFromCtx, message.SubscriberNameFromCtx,
	message.SubscribeTopicFromCtx, message.PublishTopicFromCtx)

func isRouterKey(key any) bool { return slices.Contains(routerKeys, key) }

func keysReadBy(accessors ...func(context.Context) string) []any {
	recorder := &keyRecorder{Context: context.Background()}
	for _, read := range accessors {
		read(recorder)
	}
	return recorder.keys
}

type keyRecorder struct {
	context.Context
	keys []any
}

func (r *keyRecorder) Value(key any) any {
	r.keys = append(r.keys, key)
	return nil
}

func (m masked) Value(key any) any {
	switch {
	case m.delivery.Context.Value(key) == nil, isRouterKey(key):
		return m.Context.Value(key)
	case m.delivery.Subscription != nil:
		return m.delivery.Subscription.Value(key)
	}
	return nil
}
