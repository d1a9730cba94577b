package delivery

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// DeadHook is the application's middleware.DeadHook. The inbox store's Bury method runs it.
type DeadHook func(context.Context, inbox.Dead) error

// HookedHandler is a [Route.Handler] that can have a dead hook.
type HookedHandler interface {
	// DeadHook returns the hook, or nil.
	DeadHook() DeadHook
	// SpareConnections returns the number of connections that the hook's transactions leave free.
	SpareConnections() int
	// Isolation returns the level of the hook's transactions, or LevelDefault.
	Isolation() sql.IsolationLevel
}

// DeadHook returns the hook that Bury must run, or nil. The result is wrapped, so that the hook's outgoing messages
// inherit the dead message's tenant.
//
// The attempts stage passes its choice in [Details.Hook] and [Details.NoHook]. The inbox subscriber also calls Bury,
// outside the middlewares, and sets no Hook. Unless it sets NoHook, the hook then comes from the [Route.Handler] of
// the delivery in ctx.
func (d Details) DeadHook(ctx context.Context) DeadHook {
	// A caller that sets NoHook leaves Hook nil, and withTenant returns nil for a nil hook.
	if d.Hook != nil || d.NoHook {
		return d.Hook.withTenant()
	}
	if handler, ok := RouteIn(ctx).Handler.(HookedHandler); ok {
		return handler.DeadHook().withTenant()
	}
	return nil
}

// DeadHookError is returned by Bury if its transaction failed in or after the dead hook. It keeps
// only the text of the cause, so that the hook's error cannot match a sentinel such as
// inbox.ErrInFlight or be taken for a permanent error.
type DeadHookError struct {
	Text string
	// Committed is set if the hook committed the transaction before it failed. The message is dead.
	Committed bool
}

func (e DeadHookError) Error() string { return "the dead hook failed: " + e.Text }
