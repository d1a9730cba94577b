package txmark

import (
	"context"
	"sync/atomic"
)

// Uses reports the uses of one transaction while they are watched. A use is a call that gets the transaction, runs a
// statement of a store or an ambient database in it, or registers a callback for its end.
//
// Unlike an [Observer], it belongs to the transaction, so it does not see separate transactions or other databases.
type Uses struct {
	onUse   atomic.Pointer[func()]
	wasUsed atomic.Bool
}

// UsesOf returns the Uses of the innermost transaction of ctx, or nil if ctx carries none.
func UsesOf(ctx context.Context) *Uses {
	if carrier, ok := ctx.Value(TransactionsKey{}).(interface{ Uses() *Uses }); ok {
		return carrier.Uses()
	}
	return nil
}

// Watch makes each use call *onUse, in the goroutine of that use, until [Uses.StopWatching].
func (u *Uses) Watch(onUse *func()) {
	u.wasUsed.Store(false)
	u.onUse.Store(onUse)
}

// StopWatching reports whether the transaction was used since [Uses.Watch].
func (u *Uses) StopWatching() (wasUsed bool) {
	u.onUse.Store(nil)
	return u.wasUsed.Load()
}

// Note reports a use.
func (u *Uses) Note() {
	if onUse := u.onUse.Load(); onUse != nil {
		u.wasUsed.Store(true)
		(*onUse)()
	}
}
