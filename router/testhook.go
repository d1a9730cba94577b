package router

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// forwarderLoop returns f.Run, unless package routertest runs the router.
func forwarderLoop(ctx context.Context, f *outboxstore.Forwarder) func(context.Context) error {
	if driver := testhook.In[testhook.Driver](ctx); driver != nil {
		return driver.Adopt(ctx, testhook.OutboxQueue, f.RunOnce)
	}
	return f.Run
}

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
