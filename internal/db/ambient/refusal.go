package ambient

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file handles rejected calls, such as one that is made inside a unit of work but lacks its context, and so would
// commit separately. The caller may ignore that error, so the rejection is also recorded, and the unit of work checks
// for it before it commits.

// ErrLostContext is uow.ErrLostContext.
var ErrLostContext = errors.New("uow: a database call bypasses the transaction of its handler or Do callback")

// The reasons for a [Rejection] that wrap ErrLostContext.
var (
	// ErrNoContext is for a call whose context has no transaction, although a unit of work is running it.
	ErrNoContext = fmt.Errorf("%w; pass that context to the call, or uow.Detach(ctx) to commit it separately", ErrLostContext)

	// ErrLostDo is for a call inside a nested Do that did not get the context of the enclosing unit of work.
	ErrLostDo = fmt.Errorf("%w, because the enclosing Do did not get that context; pass it to Do, or uow.Detach(ctx) to commit separately", ErrLostContext)

	// errOnPool is for a call that belongs to a unit of work, but was made directly on a guarded pgx pool.
	errOnPool = fmt.Errorf("%w; pass that context to pgxuow.Ambient instead of the pool, or uow.Detach(ctx) to commit the call separately", ErrLostContext)
)

// Rejection is the error for a call that cannot have its intended effect in its unit of work. It shows a mistake in
// the program, so a handler that fails with it runs no dead hook.
type Rejection struct {
	Reason error
	Site   string // the place in the application's code that made the call
}

// NewRejection returns a rejection for the current call site.
func NewRejection(reason error) *Rejection {
	return &Rejection{Reason: reason, Site: introspect.CallSite()}
}

// Error begins with the site, because lists of failures shorten the middle of an error.
func (r *Rejection) Error() string { return fmt.Sprintf("%s: %v", r.Site, r.Reason) }
func (r *Rejection) Unwrap() error { return r.Reason }

// FailUnitsOfWork makes the unit of work of ctx fail, and those that this goroutine is running. That includes a leased
// handler. A caller that ignores the error would otherwise commit without the write.
func (r *Rejection) FailUnitsOfWork(ctx context.Context) {
	if carrier, ok := ctx.Value(txmark.TransactionsKey{}).(Carrier); ok && carrier.HasOpen() {
		carrier.Fail(r)
	}

	recordRejection(r)
}
