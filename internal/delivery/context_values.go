package delivery

import "context"

type deliveredContextKey struct{}

// WithDeliveredContext saves ctx, the context with which a subscriber delivered a message, as a value in the returned
// context. [DeliveredContext] retrieves it from any derived context.
//
// A Joiner, which runs the handler in the transaction of a watermill-sql subscriber, needs that context. The
// subscriber ends its transaction when that context is canceled, and the handler must then stop using it. The
// handler's own context does not show this, because the stages can replace its cancellation.
func WithDeliveredContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, deliveredContextKey{}, ctx)
}

// DeliveredContext returns the context with which the subscriber delivered the message, as saved by
// [WithDeliveredContext], or context.Background if none was saved.
func DeliveredContext(ctx context.Context) context.Context {
	if delivered, ok := ctx.Value(deliveredContextKey{}).(context.Context); ok {
		return delivered
	}
	return context.Background()
}
