package ambient

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file decides where a call of an ambient database runs: in the transaction that its context carries, or on the
// pool. A call that is made inside a unit of work without that context is rejected, because it would commit separately.
// Package uow supplies the transactions through the interfaces below, since it imports this package.

// Transaction is the transaction of a unit of work, or one handler's use of a shared transaction.
type Transaction interface {
	// Ended returns an error if the transaction can no longer be used.
	Ended() error

	// Joined reports whether the transaction was passed to Join. It may then come from another pool, and cannot use
	// this pool's prepared statements.
	Joined() bool

	// OnSQLite reports whether the database is SQLite, which can roll back a whole transaction after an error.
	OnSQLite() bool

	// Conflicts reports whether err requires a new transaction, as a serialization failure or a deadlock does.
	Conflicts(err error) bool
	// Reject keeps the transaction from committing, and returns a *[Rejection] for the current call.
	Reject(ctx context.Context, reason error) error
	// CheckIsolation rejects a request for a stricter level than the transaction has. The caller must not hold the
	// session's connection lock.
	CheckIsolation(ctx context.Context, asked sql.IsolationLevel) error
	// Callbacks is called when a savepoint begins. If that savepoint is rolled back, the caller runs drop, which
	// removes the commit and rollback callbacks that were registered since. It then runs call, which tells the removed
	// callbacks about the rollback.
	Callbacks() (drop func() (call func()))
	// Discard closes the connection when the transaction ends. It has no effect afterward, on SQLite, or
	// in a joined transaction.
	Discard()

	// Native returns the driver's transaction, and first sends a deferred BEGIN. Exec runs a statement of this package,
	// such as SAVEPOINT. Both require the session's connection lock.
	Native() (any, error)
	Exec(ctx context.Context, statement string) error
}

// Options holds the values of uow.AmbientOption. With DryRun, every call runs on the pool and is only observed.
type Options struct{ DryRun bool }

// Apply returns the options that opts set.
func Apply[Option ~func(*Options)](opts []Option) (o Options) {
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// Router decides where a call runs.
type Router struct {
	Options
	// Find returns the transaction in which a call with ctx runs, or a scope without a session if the call runs on the
	// pool. It returns a *[Rejection] if the call belongs to a unit of work whose transaction ctx does not provide.
	Find func(ctx context.Context) (Scope, error)
	Log  Logger
}

// Route is like Find, but logs a rejection. With DryRun, the call then runs on the pool. Otherwise the call
// and its unit of work fail.
func (r Router) Route(ctx context.Context) (Scope, error) {
	scope, err := r.Find(ctx)
	if err != nil {
		return r.handleFindError(ctx, err)
	}
	return scope, nil
}

// handleFindError returns the result of Route for an error of Find.
func (r Router) handleFindError(ctx context.Context, err error) (Scope, error) {
	rejection, isRejection := err.(*Rejection) //nolint:errorlint // Find does not wrap it
	if !isRejection {                          // the database is misconfigured; see Failing
		NewRejection(err).FailUnitsOfWork(ctx)
		return Scope{}, err
	}

	r.Log.LogRejection(ctx, rejection, r.DryRun)
	if r.DryRun && (errors.Is(rejection, ErrNoContext) || errors.Is(rejection, ErrLostDo)) {
		return Scope{Observer: newLostContextObserver(ctx)}, nil
	}
	if r.DryRun {
		return Scope{}, nil
	}

	rejection.FailUnitsOfWork(ctx)
	return Scope{}, rejection
}

// Failing returns a router whose calls fail with err.
//
// The constructors of ambient databases return no error, so this is how they report an invalid configuration.
func Failing(err error) Router {
	return Router{Find: func(context.Context) (Scope, error) { return Scope{}, err }}
}

// Carrier is the value of [txmark.TransactionsKey] in a context with a transaction.
type Carrier interface {
	// HasOpen reports whether the context's innermost transaction is open.
	HasOpen() bool
	// Fail keeps that transaction from committing.
	Fail(rejection *Rejection)
}

// Guard returns the router for pgxuow.Guard, which is installed on the pool itself. It rejects every call that belongs
// to a unit of work, because a call that reaches the pool has bypassed the transaction.
func Guard(o Options) Router {
	if err := CheckRuntime(); err != nil {
		return Failing(err)
	}

	return Router{Options: o, Find: findBypass, Log: Logger{Gate: connpool.Unknown()}}
}

// findBypass rejects a call on the pool that belongs to a unit of work. If ctx carries a transaction, the call belongs
// to it while it is open. uow.Detach stores a value that is neither a Carrier nor nil, so a detached call is allowed.
// If ctx has no value, the call stack shows whether a unit of work is running the call.
func findBypass(ctx context.Context) (Scope, error) {
	var inUnit bool
	switch value := ctx.Value(txmark.TransactionsKey{}).(type) {
	case Carrier:
		inUnit = value.HasOpen()
	case nil:
		inUnit = introspect.InUnitOfWork()
	}

	if inUnit {
		return Scope{}, NewRejection(errOnPool)
	}

	return Scope{}, nil
}
