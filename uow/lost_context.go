package uow

import (
	"context"
	"log/slog"

	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// lostContext returns the call site if a callback of Do or Join has replaced its context with ctx, and
// otherwise "". In a handler, it also logs that site.
func (w *UnitOfWork) lostContext(ctx context.Context) (site string) {
	if _, begins := ctx.(*connpool.Request); begins || ctx.Value(contextKey{}) != nil {
		return ""
	}
	hasAmbient := w.hasAmbient()
	if !hasAmbient && w.gate.Reporter() == nil { // avoids reading the call stack
		return ""
	}
	inUnit, inHandler := introspect.Enclosing()
	if inHandler || inUnit && hasAmbient {
		site = introspect.CallSite()
	}
	if inHandler {
		w.logLostContext(ctx, site)
	}
	return site
}

func (w *UnitOfWork) logLostContext(ctx context.Context, site string) {
	if !w.gate.FirstAt(site) {
		return
	}
	if reporter := w.gate.Reporter(); reporter != nil {
		reporter.ReportLostContext(site)
		return
	}
	// Outside a handler, the library has no other logger.
	slog.WarnContext(ctx, "WARNING: database call runs outside the transaction", "event", "context_lost", "call_site", site,
		"remedy", "Pass the context of the Do callback, or uow.Detach(ctx) to commit the call separately.")
}

// call runs the callback of Do or Join, so that a lost context can be recognized by the call stack.
func (t *tx) call(ctx context.Context, fn func(context.Context) error) error {
	if t.request != nil {
		return introspect.CallInHandler(ctx, fn)
	}
	return introspect.CallInUnit(ctx, fn)
}
