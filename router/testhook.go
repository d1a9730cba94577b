package router

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// withTestHook adds h to the context of Subscribe if package routertest runs the router.
func (h *handler) withTestHook(ctx context.Context) context.Context {
	if testhook.In[testhook.Driver](ctx) == nil {
		return ctx
	}
	return testhook.With[testhook.Handler](ctx, h)
}

// Describe implements [testhook.Handler].
func (h *handler) Describe() (name string, ordered bool) {
	return h.plan.spec.name, h.plan.ordering == transport.Ordered || h.plan.onBackoff == failHold
}
