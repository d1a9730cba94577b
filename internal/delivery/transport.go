package delivery

import "context"

type key struct{}

// Mark lets [From] find ctx.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, ctx) }

// From returns the context with which the subscriber delivered the message, or context.Background if it was not marked.
func From(ctx context.Context) context.Context {
	if delivered, ok := ctx.Value(key{}).(context.Context); ok {
		return delivered
	}
	return context.Background()
}
