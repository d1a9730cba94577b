// Package throttled lets a subscriber of package throttle find its router, even through wrappers.
package throttled

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The application can wrap a throttled subscriber, so the router cannot rely on its type. The router instead puts a
// [Register] function in the context of Subscribe, and the subscriber calls it through [RegisterConsumer]. The
// router then applies the rules for a throttled handler, and the subscriber gets the router's settings.

// Router describes the router of a subscription.
type Router struct {
	// Work is the router's Config.UnitOfWork.
	Work *uow.UnitOfWork
	// Accepted is the router's Config.Accepted, the settings for delivering stored messages.
	Accepted inboxstore.SubscriberConfig
	// DeliveryAllowed is closed when the handler can receive messages.
	DeliveryAllowed <-chan struct{}
}

// Register makes the router treat the subscribing handler as the throttled consumer. ok is false if
// the router's call of Subscribe has already returned.
type Register func(consumer string) (r Router, ok bool)

// Handler describes the handler of an intake, which stores a broker's messages for a throttled consumer. The
// router's deliveries have it as their Route.Handler. throttle.Intake receives only a message, and reads its
// handler's settings there.
type Handler interface {
	delivery.HookedHandler
	Logger() watermill.LoggerAdapter
	// Service returns the router's Config.Service.
	Service() string
	// AcceptsWarning reports whether the application has listed event in AcceptWarnings.
	AcceptsWarning(event string) bool
	// OrderingKeyOf returns the ordering key that preserves the order in which the handler receives a broker's
	// message, or "" if there is no such order.
	OrderingKeyOf(msg *message.Message) string
}

// key is the context key of a [Register].
type key struct{}

// With returns a context that carries register, for the router's call of Subscribe.
func With(ctx context.Context, register Register) context.Context {
	return context.WithValue(ctx, key{}, register)
}

// RegisterConsumer calls the [Register] in ctx, which marks the subscribing handler as throttled. ok is false if
// there is none, or if Register returns false.
func RegisterConsumer(ctx context.Context, consumer string) (r Router, ok bool) {
	if register, found := ctx.Value(key{}).(Register); found {
		return register(consumer)
	}
	return Router{}, false
}
