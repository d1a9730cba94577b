package delivery

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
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

// DeadHook returns the hook that Bury must run, or nil. The inbox subscriber calls Bury outside the
// middlewares, without [Details.Hook]. The hook then comes from the [Route.Handler] of the delivery.
func (d Details) DeadHook(ctx context.Context) DeadHook {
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

// An UncommittedError fails a run whose handler returned nil, but left its transaction aborted or unusable.
// Such a handler has often found its work already done, so a compensation could undo a success.
type UncommittedError struct{ Err error }

func (e UncommittedError) Error() string { return e.Err.Error() }
func (e UncommittedError) Unwrap() error { return e.Err }

// isUncommitted reports whether err, the result of a run, only says that an earlier call had left the transaction
// unable to commit. The handler has tolerated the error of that call, whether it then returns nil or the error of a later call.
func isUncommitted(err error) bool {
	return errors.As(err, new(UncommittedError)) || dialect.Aborted(err) || txmark.SaysAborted(fmt.Sprint(err))
}

// An IntakeError fails an intake that cannot tell whether its target has the message.
type IntakeError struct{ Err error }

func (e IntakeError) Error() string { return e.Err.Error() }
func (e IntakeError) Unwrap() error { return e.Err }

// A Doubt is the reason why a message becomes dead without its hook, although it has been retried like a failure.
type Doubt string

// The doubts.
const (
	DoubtExpired     Doubt = "an expired lease does not show that the handler failed"
	DoubtUncommitted Doubt = "the handler returned nil or made another call after it had left its transaction unusable"
	DoubtIntake      Doubt = "the throttled consumer may already have this message"
)

// doubtOf returns the doubt about a run that has returned err, or "".
func doubtOf(err error) Doubt {
	switch {
	case isUncommitted(err):
		return DoubtUncommitted
	case errors.As(err, new(IntakeError)):
		return DoubtIntake
	}
	return ""
}

// Doubt returns the doubt about the handler's latest failed run, or "". It does not depend on the application's
// middlewares, which can replace that run's error.
func (d *Delivery) Doubt() Doubt {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.doubt
}

// Explain adds d to the error of a dead message. It comes first, because a long error is truncated.
func (d Doubt) Explain(cause error) error {
	return fmt.Errorf("the dead hook did not run, because %s: %w", d, cause)
}
