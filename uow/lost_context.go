package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// This file detects calls that run inside a handler or Do callback, but were not given its context.
// Their writes would commit separately. Without the context, the call stack is the only evidence.

// detectLostContext returns the current call site if the caller is inside a unit of work, but ctx does not
// come from it. Otherwise it returns "". In a handler, it also logs that site. Outside a handler, it
// detects the loss only if the pool has an ambient database, including one for a dry run.
func (w *UnitOfWork) detectLostContext(ctx context.Context) (site string) {
	if _, beginsHandler := ctx.(*connpool.Request); beginsHandler { // this call begins a handler's own transaction
		return ""
	}
	if ctx.Value(contextKey{}) != nil { // ctx carries a transaction, or comes from Detach
		return ""
	}

	hasAmbientOrDryRun := w.hasAmbient() || (w.gate != nil && w.gate.DryRun.Load())

	// Without an ambient database or an open handler transaction, there is nothing to detect, so avoid reading the
	// call stack. The gate has a reporter only while a handler has a transaction on the pool.
	if !hasAmbientOrDryRun && w.gate.Reporter() == nil {
		return ""
	}

	inUnit, inHandler := introspect.EnclosingUnitOfWork()

	// If Do has lost its context, it begins a separate transaction. Do stores the site in that transaction, so that an
	// ambient database can reject the calls in it.
	if inHandler || (inUnit && hasAmbientOrDryRun) {
		site = introspect.CallSite()
	}
	if inHandler {
		w.lostContextLogger().LogLostContext(ctx, site)
	}

	return site
}

// lostContextLogger returns the logger for lost contexts. It reaches the router's logger through the pool's gate.
func (w *UnitOfWork) lostContextLogger() ambient.Logger { return ambient.Logger{Gate: w.gate} }

// runCallback calls fn, the function of Do or Join, through introspect.CallInUnit. That adds the stack frame by which
// detectLostContext recognizes a call inside a unit of work.
//
// runCallback fails if an ambient database has rejected a call of fn, even if fn has ignored that error. The rejected
// call may have no context that leads to t, so package ambient records the rejection for the goroutine.
// The records are numbered, so rejectionsBefore excludes those from before the call of fn.
func (t *tx) runCallback(ctx context.Context, fn func(context.Context) error) (err error) {
	rejectionsBefore := ambient.RejectionCount()
	returned := false
	defer func() {
		// A panic can follow a rejected call, as with sqlx's MustExec. The goroutine's record of the
		// rejection must still be removed.
		if !returned {
			ambient.ForgetRejections(rejectionsBefore)
		}
	}()

	isHandler := t.handlerRequest != nil
	err = introspect.CallInUnit(ctx, isHandler, fn)
	returned = true

	if rejection := t.takeRejectedCall(rejectionsBefore); rejection != nil && !errors.Is(err, rejection) {
		return errors.Join(txmark.Unusable(rejection), err)
	}

	return err
}

// takeRejectedCall returns the error of a call that an ambient database has rejected in this goroutine or with the
// context of t, or nil. It also clears the goroutine's record, unless an enclosing unit of work still needs it. The
// argument is the result of [ambient.RejectionCount] from the start of the callback.
func (t *tx) takeRejectedCall(rejectionsBefore uint64) error {
	if err := ambient.TakeRejectionSince(rejectionsBefore); err != nil {
		return err
	}
	if rejection := t.rejectedCall.Load(); rejection != nil {
		return rejection
	}
	return nil
}
