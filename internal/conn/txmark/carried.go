package txmark

import (
	"context"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// Carried is the context key under which package uow stores its transactions. The value is also
// non-nil in a context from [Separate], which marks the calls that are meant to run outside them.
type Carried struct{}

type separate struct{}

// Required is set once the process has an ambient database or a pgxuow.Guard. Both reject a call inside a unit of work
// whose context has neither a transaction nor the mark of [Separate]. uow.Detach reads Required, and from then on
// marks every context.
var Required atomic.Bool

// Separate returns a context that carries no transaction, and marks its calls as deliberately outside one.
//
// A [connpool.Request] without a transaction is returned unchanged. It needs no mark, and Do would not
// recognize it inside another context.
func Separate(ctx context.Context) context.Context {
	value := ctx.Value(Carried{})
	_, isRequest := ctx.(*connpool.Request)

	alreadyMarked := value == (separate{})
	needsNoMark := isRequest && value == nil
	if alreadyMarked || needsNoMark {
		return ctx
	}
	return context.WithValue(ctx, Carried{}, separate{})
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
