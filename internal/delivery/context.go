package delivery

import "context"

type markKey struct{}

// Mark saves ctx, the context with which a subscriber delivered a message, as a value in the
// returned context. [From] retrieves it from any derived context.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, markKey{}, ctx) }

// From returns the context with which the subscriber delivered the message, as saved by [Mark], or
// context.Background if none was saved. Released versions of the module uow/wmsqlv4 call From, so
// it must keep its name and import path.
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
