package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// detectLostContext returns the call site if a callback of Do or Join has replaced its context with ctx, and
// otherwise "". In a handler, it also logs that site.
func (w *UnitOfWork) detectLostContext(ctx context.Context) (site string) {
	if _, beginsHandler := ctx.(*connpool.Request); beginsHandler {
		return ""
	}
	if ctx.Value(contextKey{}) != nil { // ctx carries a transaction, or comes from Detach
		return ""
	}

	hasAmbient := w.hasAmbient() || (w.gate != nil && w.gate.DryRun.Load())
	if !hasAmbient && w.gate.Reporter() == nil { // avoids reading the call stack
		return ""
	}

	inUnit, inHandler := introspect.Enclosing()
	if inHandler || (inUnit && hasAmbient) {
		site = introspect.CallSite()
	}
	if inHandler {
		w.logger().LostContext(ctx, site)
	}

	return site
}

func (w *UnitOfWork) logger() ambient.Logger { return ambient.Logger{Gate: w.gate} }

// runCallback runs the callback of Do or Join, so that a lost context can be recognized by the call stack. It
// fails if a call in the callback was refused.
func (t *tx) runCallback(ctx context.Context, fn func(context.Context) error) (err error) {
	before := ambient.Refusals()
	returned := false
	defer func() {
		if !returned { // sqlx's MustExec panics after a refusal
			ambient.ForgetRefusals(before)
		}
	}()

	err = introspect.CallInUnit(ctx, t.request != nil, fn)
	returned = true

	if refusal := t.refusal(before); refusal != nil && !errors.Is(err, refusal) {
		return errors.Join(txmark.Unusable(refusal), err)
	}

	return err
}

// refusal returns the refusal that fails t, or nil. before is the result of [ambient.Refusals] at its start.
func (t *tx) refusal(before uint64) error {
	if err := ambient.RefusedSince(before); err != nil {
		return err
	}
	if refused := t.contextRefusal.Load(); refused != nil {
		return refused
	}
	return nil
}
