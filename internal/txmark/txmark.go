// Package txmark marks the context with which a unit of work begins a transaction. Package mysqluow
// uses the mark to distinguish these transactions from those of a migration tool.
package txmark

import "context"

type key struct{}

// Set returns a marked context.
func Set(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsSet reports whether ctx is marked.
func IsSet(ctx context.Context) bool { return ctx.Value(key{}) != nil }
