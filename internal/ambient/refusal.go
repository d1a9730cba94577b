package ambient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// This file handles rejected calls. An ambient database rejects a call that is made inside a unit of work but lacks its
// context, because the call would commit separately. The caller may ignore that error, so the rejection is also
// recorded, and the unit of work checks for it before it commits.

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

// Rejection is the error for a call that would silently run outside its unit of work.
type Rejection struct {
	Reason error
	Site   string // the place in the application's code that lost the context
}

// NewRejection returns a rejection for the current call site.
func NewRejection(reason error) *Rejection {
	return &Rejection{Reason: reason, Site: introspect.CallSite()}
}

// Error begins with the site, because lists of failures shorten the middle of an error.
func (r *Rejection) Error() string { return fmt.Sprintf("%s: %v", r.Site, r.Reason) }
func (r *Rejection) Unwrap() error { return r.Reason }

// The context of a rejected call may not lead to its unit of work, so the rejection is recorded for its goroutine.
var (
	rejectionCount           atomic.Uint64 // counts the rejections that were recorded in the map
	lastRejectionByGoroutine sync.Map      // maps a goroutine ID to its *numberedRejection, if its units of work must fail
)

// numberedRejection is the latest rejection in a goroutine. number is the count of rejections at that time, which tells
// a unit of work whether the rejection came after its start.
type numberedRejection struct {
	number    uint64
	rejection *Rejection
}

// failUnitsOfWork makes the unit of work of ctx fail, and those that this goroutine is running. A caller that ignores
// the error would otherwise commit without the write. It returns r.
func (r *Rejection) failUnitsOfWork(ctx context.Context) *Rejection {
	if carrier, ok := ctx.Value(txmark.TransactionsKey{}).(Carrier); ok && carrier.HasOpen() {
		carrier.Fail(r)
	}

	// EnclosingUnitOfWork searches the call stack for the callback of a unit of work. Without one, no unit of work
	// would read or delete the record.
	if inUnit, _ := introspect.EnclosingUnitOfWork(); inUnit {
		lastRejectionByGoroutine.Store(goroutineID(), &numberedRejection{number: rejectionCount.Add(1), rejection: r})
	}
	return r
}

// RejectionCount returns the number of rejections that the process has recorded for goroutines. A unit of work reads it
// before its callback and passes it to [TakeRejectionSince], which thereby ignores earlier rejections.
func RejectionCount() uint64 { return rejectionCount.Load() }

// TakeRejectionSince returns the calling goroutine's last rejection in a callback that has just ended, or nil. before
// is the result of [RejectionCount] from the start of that callback. Unless another unit of work encloses the caller,
// TakeRejectionSince also deletes the goroutine's record, which would otherwise leak.
func TakeRejectionSince(before uint64) error {
	if rejectionCount.Load() == before { // avoids the cost of goroutineID
		return nil
	}

	goroutine := goroutineID()
	found, ok := lastRejectionByGoroutine.Load(goroutine)
	if !ok {
		return nil
	}

	// An enclosing unit of work must fail too, so only the outermost one removes the record.
	if nested, _ := introspect.EnclosingUnitOfWork(); !nested {
		lastRejectionByGoroutine.Delete(goroutine)
	}

	if last := found.(*numberedRejection); last.number > before {
		return last.rejection
	}

	return nil
}

// ForgetRejections removes the goroutine's record after a callback has panicked. [TakeRejectionSince] cannot do that,
// because the stack still has the callback's frames, which it would take for an enclosing unit of work. before is as
// for TakeRejectionSince, and only saves the cost of goroutineID if there was no rejection.
func ForgetRejections(before uint64) {
	if rejectionCount.Load() != before {
		lastRejectionByGoroutine.Delete(goroutineID())
	}
}
