package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// An outgoing message inherits the tenant of the message that is being handled. This file carries that tenant from the
// stages to the outbox, in the handler's context.

type tenantKey struct{}

// runTenant is the tenant of one run of a handler or dead hook.
type runTenant struct {
	name string
	// An in-process broker can pass the context on to another delivery, which must not inherit the tenant.
	delivery *Delivery
}

// WithTenant returns a context whose outgoing messages inherit tenant, which may be empty. Without it, they inherit the
// tenant of the key from [Delivery.ConfirmKey]. That is not always enough: the key is recorded only with
// middleware.Attempts, and a batch or a dead hook can have another tenant than the delivery of its context.
func WithTenant(ctx context.Context, tenant string) context.Context {
	return context.WithValue(ctx, tenantKey{}, runTenant{name: tenant, delivery: FromContext(ctx)})
}

// WithoutTenant hides the tenant of ctx. Use it to insert messages that are unrelated to the message being handled. If
// a handler replays a dead message, for example, that message must not inherit the handler's tenant.
func WithoutTenant(ctx context.Context) context.Context {
	if tenant, _ := tenantIn(ctx); tenant == "" {
		return ctx
	}
	return WithTenant(ctx, "")
}

// InheritedTenant returns the tenant for an outgoing message that has neither a tenant nor an idempotency key. It is
// the tenant of the handler run in the context of msg, or, if that context belongs to no run, of the run in ctx. For a
// nil msg, it is empty.
func InheritedTenant(ctx context.Context, msg *message.Message) string {
	if msg == nil {
		return ""
	}

	tenant, handling := tenantIn(msg.Context())
	if !handling {
		tenant, _ = tenantIn(ctx)
	}

	// The incoming message can have a tenant that the database cannot store, for which the inbox has rejected it. An
	// outgoing message gets no tenant then, because it would be invalid too.
	if inbox.TextFault(tenant, inbox.MaxID) != "" {
		return ""
	}

	return tenant
}

// tenantIn returns the tenant from [WithTenant], or else that of the delivery's confirmed key. handling is false if ctx
// has neither such a tenant nor a delivery.
func tenantIn(ctx context.Context) (tenant string, handling bool) {
	d := FromContext(ctx)
	if run, ok := ctx.Value(tenantKey{}).(runTenant); ok && run.delivery == d {
		return run.name, true
	}

	if d == nil {
		return "", false
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmedKey.Tenant, true
}

// withTenant returns a hook whose outgoing messages inherit the dead message's tenant. hook may be nil.
func (hook DeadHook) withTenant() DeadHook {
	if hook == nil {
		return nil
	}

	return func(ctx context.Context, dead inbox.Dead) error {
		return hook(WithTenant(ctx, dead.Tenant), dead)
	}
}
