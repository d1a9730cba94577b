package txmark

import "context"

// Carried is the context key under which package uow stores its transactions. The value is also
// non-nil in a context from uow.Detach, which marks the calls that are meant to run outside them.
type Carried struct{}

// Remove returns a context that has neither a transaction nor the mark of uow.Detach. Use it instead
// of uow.Detach for a context that the application receives.
func Remove(ctx context.Context) context.Context {
	if ctx.Value(Carried{}) == nil {
		return ctx
	}
	return context.WithValue(ctx, Carried{}, nil)
}
