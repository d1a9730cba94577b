package delivery

import "context"

type key struct{}

// Mark lets [From] find ctx.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, ctx) }

// From gives the context of the delivery, or one without end where nobody has marked it.
func From(ctx context.Context) context.Context {
	if delivered, ok := ctx.Value(key{}).(context.Context); ok {
		return delivered
	}
	return context.Background()
}
