package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file detects calls that run inside a handler or Do callback, but were not given its context.
// Their writes would commit separately. Without the context, the call stack is the only evidence.

// checkSeparateWrite is called before a write outside the transactions of ctx. If the caller has lost the context of
// a handler whose transaction is on the same pool, every retry of that handler would repeat the write.
// checkSeparateWrite then logs the call, fails the handler, and returns [ErrLostContext]. A dry run only logs the call.
func (w *UnitOfWork) checkSeparateWrite(ctx context.Context) error {
	if !w.lacksHandlerContext(ctx) {
		return nil
	}

	rejection := ambient.NewRejection(ambient.ErrNoContext)
	w.lostContextLogger().LogLostContext(ctx, rejection.Site)
	if w.inDryRun() {
		return nil
	}

	rejection.FailUnitsOfWork(ctx)
	return rejection
}

// checkSeparateTx is like checkSeparateWrite, for a new transaction of Do. A read-only transaction cannot repeat
// a write, so it is only logged.
func (w *UnitOfWork) checkSeparateTx(ctx context.Context, o options) error {
	if !o.readOnly {
		return w.checkSeparateWrite(ctx)
	}

	if w.lacksHandlerContext(ctx) {
		w.lostContextLogger().LogLostContext(ctx, introspect.CallSite())
	}
	return nil
}

// lacksHandlerContext reports whether this goroutine is running a handler with a transaction on the pool of w, although
// ctx comes neither from that handler nor from [Detach].
func (w *UnitOfWork) lacksHandlerContext(ctx context.Context) bool {
	if !isPlainContext(ctx) && !w.hasOnlyUnrelatedTransactions(ctx) {
		return false
	}

	// The gate has a reporter only while a handler has a transaction on the pool. Without one, the call stack need not
	// be read.
	if w.gate.Reporter() == nil {
		return false
	}

	return introspect.InHandlerOn(w.gate.PoolID)
}

// isPlainContext reports whether ctx carries no transaction, does not come from [Detach], and does not begin
// a handler's own transaction.
func isPlainContext(ctx context.Context) bool {
	_, beginsHandler := ctx.(*connpool.Request)
	return !beginsHandler && ctx.Value(contextKey{}) == nil
}

// hasOnlyUnrelatedTransactions reports whether ctx carries transactions, all of which are on other pools and go back to
// a plain context. A handler may call Do on another database without its context, but the context of that Do's callback
// then does not lead to the handler's transaction either.
func (w *UnitOfWork) hasOnlyUnrelatedTransactions(ctx context.Context) bool {
	var outermost *tx
	for c := carriedBy(ctx); c != nil; c = c.outer {
		if c.tx.work.gate.PoolID == w.gate.PoolID {
			return false
		}
		outermost = c.tx
	}

	return outermost != nil && outermost.hasPlainParent
}

// siteOfLostDo returns the current call site if a Do with a plain context is inside another unit of work, and the pool
// has an ambient database. That database rejects the calls in the new transaction. Otherwise siteOfLostDo returns "".
func (w *UnitOfWork) siteOfLostDo() string {
	if !w.hasAmbient() && !w.inDryRun() {
		return ""
	}
	if !introspect.InUnitOfWork() {
		return ""
	}

	return introspect.CallSite()
}

// lostContextLogger returns the logger for lost contexts. It reaches the router's logger through the pool's gate.
func (w *UnitOfWork) lostContextLogger() ambient.Logger {
	return ambient.Logger{Gate: w.gate}
}
