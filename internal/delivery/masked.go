package delivery

import (
	"context"
	"reflect"

	"github.com/ThreeDotsLabs/watermill/message"
)

// WithoutTransport returns ctx without the values that the message had when the delivery began, as on a retry.
// The values of the subscription and of Watermill's router remain.
func (d *Delivery) WithoutTransport(ctx context.Context) context.Context { return masked{ctx, d} }

type masked struct {
	context.Context
	delivery *Delivery
}

// The router's context keys are unexported, so only their package identifies them.
var watermillPackage = reflect.TypeFor[message.Message]().PkgPath()

func (m masked) Value(key any) any {
	switch {
	case m.delivery.Context.Value(key) == nil, reflect.TypeOf(key).PkgPath() == watermillPackage:
		return m.Context.Value(key)
	case m.delivery.Subscription != nil:
		return m.delivery.Subscription.Value(key)
	}
	return nil
}
