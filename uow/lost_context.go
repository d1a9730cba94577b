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
// detects the loss only if the pool has an ambient database.
func (w *UnitOfWork) detectLostContext(ctx context.Context) (site string) {
	if _, beginsHandler := ctx.(*connpool.Request); beginsHandler {
		return ""
	}
	if ctx.Value(contextKey{}) != nil { // ctx carries a transaction, or comes from Detach
		return ""
	}

	hasAmbient := w.hasAmbient() || (w.gate != nil && w.gate.DryRun.Load())

	// Without an ambient database or an open handler transaction, there is nothing to detect, so avoid
	// reading the call stack.
	if !hasAmbient && w.gate.Reporter() == nil {
		return ""
	}

	inUnit, inHandler := introspect.Enclosing()

	// Do stores the site, so that an ambient database can reject the calls in the separate transaction.
	if inHandler || (inUnit && hasAmbient) {
		site = introspect.CallSite()
	}
	if inHandler {
		w.logger().LostContext(ctx, site)
	}

	return site
}

func (w *UnitOfWork) logger() ambient.Logger { return ambient.Logger{Gate: w.gate} }

// runCallback calls the function of Do or Join, below a stack frame by which a lost context is recognized.
// It fails if an ambient database has rejected a call of fn, even if fn has ignored that error.
func (t *tx) runCallback(ctx context.Context, fn func(context.Context) error) (err error) {
	before := ambient.Refusals()
	returned := false
	defer func() {
		// A panic can follow a rejected call, as with sqlx's MustExec. The goroutine's record of the
		// rejection must still be removed.
		if !returned {
			ambient.ForgetRefusals(before)
		}
	}()

	err = introspect.CallInUnit(ctx, t.request != nil, fn)
	returned = true

	if refusal := t.takeRefusal(before); refusal != nil && !errors.Is(err, refusal) {
		return errors.Join(txmark.Unusable(refusal), err)
	}

	return err
}

// takeRefusal returns the error of a call that an ambient database has rejected in this goroutine or with the context
// of t, or nil. It also clears the goroutine's record, unless an enclosing unit of work still needs it. The argument
// is the result of [ambient.Refusals] from the start of the callback.
func (t *tx) takeRefusal(before uint64) error {
	if err := ambient.RefusedSince(before); err != nil {
		return err
	}
	if refused := t.contextRefusal.Load(); refused != nil {
		return refused
	}
	return nil
}
