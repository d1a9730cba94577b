package delivery

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
)

// TryBegin and Accept are public, and an application's wrapper can override them. Whatever the library exchanges with
// the store behind that wrapper therefore travels in the context. The stores' other operations take arguments.

// errKeyChanged is the error of a TryBegin that a wrapper has called with another key than the library's.
var errKeyChanged = errors.New("a wrapper of the inbox store has changed the key, although retries and dead messages bypass the wrapper; " +
	"pass the key on unchanged, and set Consumer, Service or MessageID instead")

// storeCallKey is the context key for a *storeCall.
type storeCallKey struct{}

// storeCall is what the library and the store exchange in one call.
type storeCall struct {
	node   ctxvalue.Node
	firsts Firsts
	key    *inbox.Key // the key that must reach the store, or nil if any may
}

// WithFirsts returns the context for a call of TryBegin or Accept, and the [Firsts] that the store fills in.
func WithFirsts(ctx context.Context) (context.Context, *Firsts) {
	return WithFixedKey(ctx, nil)
}

// WithFixedKey is like [WithFirsts] for a TryBegin that must fail if it gets another key.
func WithFixedKey(ctx context.Context, key *inbox.Key) (context.Context, *Firsts) {
	c := &storeCall{key: key}
	return c.node.WithValue(ctx, storeCallKey{}, c), &c.firsts
}

// FirstsIn returns the Firsts of [WithFirsts], or nil.
func FirstsIn(ctx context.Context) *Firsts {
	c, ok := ctx.Value(storeCallKey{}).(*storeCall)
	if !ok {
		return nil
	}
	return &c.firsts
}

// BeginOptionsIn returns the options of a store's TryBegin. It fails if key differs from that of [WithFixedKey].
func BeginOptionsIn(ctx context.Context, key inbox.Key) (BeginOptions, error) {
	c, ok := ctx.Value(storeCallKey{}).(*storeCall)
	if !ok {
		return BeginOptions{}, nil
	}

	if c.key != nil && withoutClaim(*c.key) != withoutClaim(key) {
		return BeginOptions{}, errKeyChanged
	}

	return BeginOptions{Firsts: &c.firsts}, nil
}

// withoutClaim makes key safe for ==, which panics for some types of claims.
func withoutClaim(key inbox.Key) inbox.Key {
	key.Claim = nil
	return key
}
