package router

import (
	"github.com/ThreeDotsLabs/watermill"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file rejects those of Watermill's middlewares that would lose a message, or commit a failed run.

// warnOfDeduplicator reports Watermill's Deduplicator among the middlewares of a handler with an inbox. Without an
// inbox, it can be a deliberate filter.
func (r *Router) warnOfDeduplicator(p *plan, logger watermill.LoggerAdapter) {
	if p.hasInbox && r.hasDeduplicator(p) {
		pipeline.LogDeduplicator.Log(logger, p.subjectFields())
	}
}

func (r *Router) hasDeduplicator(p *plan) bool {
	return introspect.HasMiddleware(embeddedRouter(r), p.spec.name, (*wm.Deduplicator).Middleware)
}

// placement returns the settings of the check for middlewares inside the handler's transaction.
func (h *handler) placement() *pipeline.Placement {
	return &pipeline.Placement{Logger: h.logger, HasInbox: h.plan.hasInbox, IsLeased: h.plan.mode == execLeased}
}
