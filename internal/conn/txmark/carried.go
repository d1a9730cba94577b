package txmark

import (
	"context"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// Carried is the context key under which package uow stores its transactions. The value is also
// non-nil in a context from [Separate], which marks the calls that are meant to run outside them.
type Carried struct{}

// separateMark is the mark of [Separate]. It is stored under [Carried], where it hides any transactions.
type separateMark struct{}

// Required is set once the process has an ambient database (uow.Ambient) or a pgxuow.Guard. Both reject a call inside
// a unit of work whose context has neither a transaction nor the mark of [Separate], because that call has lost its
// handler's context. Once Required is set, uow.Detach therefore adds the mark even to a context that has no
// transaction to hide.
var Required atomic.Bool

// Separate returns a context that carries no transaction, and marks its calls as deliberately outside one.
//
// A [connpool.Request] without a transaction is returned unchanged. uow's Do applies the pool's limit only if its
// context is the Request itself, so wrapping the Request would exempt the transaction from that limit.
func Separate(ctx context.Context) context.Context {
	value := ctx.Value(Carried{})
	_, isRequest := ctx.(*connpool.Request)

	alreadyMarked := value == (separateMark{})
	needsNoMark := isRequest && value == nil
	if alreadyMarked || needsNoMark {
		return ctx
	}
	return context.WithValue(ctx, Carried{}, separateMark{})
}

// Remove returns a context that has neither a transaction nor the mark of [Separate]. Use it for a context that the
// application receives. The mark would declare all of the application's calls as deliberately separate, and so hide a
// lost context.
func Remove(ctx context.Context) context.Context {
	if ctx.Value(Carried{}) == nil {
		return ctx
	}
	return context.WithValue(ctx, Carried{}, nil)
}
