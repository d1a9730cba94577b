package delivery

import "context"

type markKey struct{}

// Mark marks ctx as the context of a subscriber's delivery, so that [From] can find it.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, markKey{}, ctx) }

// From returns the context with which the subscriber delivered the message, or context.Background
// if it was not marked. Released versions of the module uow/wmsqlv4 call it, so it must keep its
// name and import path.
func From(ctx context.Context) context.Context {
	if delivered, ok := ctx.Value(markKey{}).(context.Context); ok {
		return delivered
	}
	return context.Background()
}

// WithValuesOf returns a context that takes its cancellation and deadline from the first argument,
// and its values from the second.
func WithValuesOf(ctx, values context.Context) context.Context { return combined{ctx, values} }

type combined struct {
	context.Context
	values context.Context
}

func (c combined) Value(key any) any { return c.values.Value(key) }

// AfterFunc lets package context derive contexts from c without starting a goroutine for each.
func (c combined) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.Context, f) }
