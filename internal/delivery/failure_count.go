package delivery

import "context"

type failureCountKey struct{}

// WithFailureCountOnly returns a context in which the inbox store's Find method reads only the
// failure count of one consumer's message. Find then uses the transaction of ctx, if there is one.
func WithFailureCountOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, failureCountKey{}, true)
}

// FailureCountOnly reports whether ctx comes from [WithFailureCountOnly].
func FailureCountOnly(ctx context.Context) bool { return ctx.Value(failureCountKey{}) != nil }
