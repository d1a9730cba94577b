// Package ctxvalue has the two ways of giving a context values that package context lacks. [WithLookup] and
// [WithValuesOf] change the results of all lookups, and a [Node] adds one value without an allocation.
//
// Both types keep their parent in the field Context, where package introspect finds it when it lists a message's values.
package ctxvalue

import "context"

// A Lookup returns the value for key. It can ask parent for the values that it leaves unchanged.
type Lookup func(parent context.Context, key any) any

// WithLookup returns a context that has the cancellation and deadline of ctx, and the values that lookup returns. A
// lookup can add values, hide them, or record which keys some code reads.
func WithLookup(ctx context.Context, lookup Lookup) context.Context {
	return &lookupContext{Context: ctx, values: ctx, lookup: lookup}
}

// WithValuesOf returns a context that has the cancellation and deadline of ctx, but the values of the second argument.
// For example, each message of a batch keeps its own values, but is canceled with the batch.
func WithValuesOf(ctx, values context.Context) context.Context {
	return &lookupContext{Context: ctx, values: values, lookup: context.Context.Value}
}

type lookupContext struct {
	context.Context
	values context.Context // is passed to lookup
	lookup Lookup
}

func (c *lookupContext) Value(key any) any { return c.lookup(c.values, key) }

// AfterFunc lets package context derive contexts from c without starting a goroutine for each.
func (c *lookupContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.Context, f)
}

// A Node is the memory for one context with a value. As a field of a struct that every message needs anyway, it saves
// the allocation of [context.WithValue].
type Node struct {
	context.Context
	key, value any
}

// WithValue is like [context.WithValue], but stores the result in n. Call it only once for each Node.
func (n *Node) WithValue(ctx context.Context, key, value any) context.Context {
	*n = Node{Context: ctx, key: key, value: value}
	return n
}

// Value implements context.Context.
func (n *Node) Value(key any) any {
	if key == n.key {
		return n.value
	}
	return n.Context.Value(key)
}
