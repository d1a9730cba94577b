package delivery

import (
	"context"
	"reflect"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// WithoutTransport returns ctx without the values that the message had when the delivery began, to
// simulate a retry from the inbox. The values of the subscription and of Watermill's router remain.
func (d *Delivery) WithoutTransport(ctx context.Context) context.Context { return masked{ctx, d} }

// TransportMetadata encodes the metadata entries that the decorators added, if a decorator read a
// value from the transport's context. Otherwise it returns "", because the decorators can produce
// the same entries again on a retry.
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

// The router's context keys are unexported, so only their package identifies them.
var watermillPackage = reflect.TypeFor[message.Message]().PkgPath()

func isRouterKey(key any) bool { return reflect.TypeOf(key).PkgPath() == watermillPackage }

func (m masked) Value(key any) any {
	switch {
	case m.delivery.Context.Value(key) == nil, isRouterKey(key):
		return m.Context.Value(key)
	case m.delivery.Subscription != nil:
		return m.delivery.Subscription.Value(key)
	}
	return nil
}
