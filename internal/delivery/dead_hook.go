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

type deadHookKey struct{}

// WithDeadHook returns a context in which Bury runs hook. A nil hook hides any hook of ctx.
func WithDeadHook(ctx context.Context, hook DeadHook) context.Context {
	return context.WithValue(ctx, deadHookKey{}, hook)
}

// DeadHookIn returns the hook that Bury must run, or nil. It returns nil if the application calls
// Bury directly.
//
// The inbox subscriber calls Bury outside the middlewares, without [WithDeadHook]. The hook then
// comes from the [Route.Handler] of the delivery.
func DeadHookIn(ctx context.Context) DeadHook {
	if hook, set := ctx.Value(deadHookKey{}).(DeadHook); set {
		return hook
	}
	if _, internal := StoreOptionsIn[Details](ctx); !internal {
		return nil
	}
	if handler, ok := RouteIn(ctx).Handler.(HookedHandler); ok {
		return handler.DeadHook()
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
