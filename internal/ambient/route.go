package ambient

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// Transaction is the transaction of a unit of work, or a handler's turn in a shared transaction.
type Transaction interface {
	// Ended returns an error if the transaction can no longer be used.
	Ended() error
	// Joined reports whether the transaction may come from another pool.
	Joined() bool
	// OnSQLite reports whether the database is SQLite.
	OnSQLite() bool
	// Conflicts reports whether err requires a new transaction.
	Conflicts(err error) bool
	// CheckIsolation reports a request for a stricter level than the transaction has. The caller must
	// not have the session's turn.
	CheckIsolation(ctx context.Context, asked sql.IsolationLevel) error
	// Callbacks is called when a savepoint begins. If that savepoint is rolled back, drop removes the
	// callbacks that were registered since, and call tells them about the rollback.
	Callbacks() (drop func() (call func()))
	// Discard closes the connection when the transaction ends. It has no effect afterward, on SQLite, or
	// in a joined transaction.
	Discard()

	// Native and Exec require the session's turn.
	Native() (any, error)
	Exec(ctx context.Context, statement string) error
}

// Options holds the values of uow.AmbientOption.
type Options struct{ DryRun, LogOnly bool }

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
	// Find returns the scope of ctx, which has no session for the pool. It returns a *[Refusal] if ctx is unsuitable.
	Find func(ctx context.Context) (Scope, error)
	Log  Logger
}

// Route is like Find, but logs a refusal. With DryRun or LogOnly, the call then runs on the pool.
// Otherwise the call and its unit of work fail.
func (r Router) Route(ctx context.Context) (Scope, error) {
	scope, err := r.Find(ctx)
	if err != nil {
		return r.reject(ctx, err)
	}
	return scope, nil
}

// reject returns the result of Route for an error of Find.
func (r Router) reject(ctx context.Context, err error) (Scope, error) {
	refusal, refused := err.(*Refusal) //nolint:errorlint // Find does not wrap it
	if !refused {
		return Scope{}, err
	}

	r.Log.Refusal(ctx, refusal, r.DryRun)
	if r.DryRun || r.LogOnly {
		return Scope{}, nil
	}

	return Scope{}, refusal.enforce(ctx)
}

// Failing returns a router whose calls fail with err.
func Failing(err error) Router {
	return Router{Find: func(context.Context) (Scope, error) { return Scope{}, err }}
}

// Carrier is the value of [txmark.Carried] in a context with a transaction.
type Carrier interface {
	// HasOpen reports whether the context's innermost transaction is open.
	HasOpen() bool
	// Fail keeps that transaction from committing.
	Fail(refusal *Refusal)
}

// Guard returns a router that refuses every call that belongs to a unit of work.
func Guard(o Options) Router {
	if err := CheckRuntime(); err != nil {
		return Failing(err)
	}
	txmark.Required.Store(true)
	return Router{Options: o, Find: findBypass, Log: Logger{Gate: connpool.Unknown()}}
}

// findBypass rejects a call on the pool that belongs to a unit of work. If ctx has neither a transaction
// nor the mark of uow.Detach, the call stack decides.
func findBypass(ctx context.Context) (Scope, error) {
	var inUnit bool
	switch value := ctx.Value(txmark.Carried{}).(type) {
	case Carrier:
		inUnit = value.HasOpen()
	case nil:
		inUnit, _ = introspect.Enclosing()
	}

	if inUnit {
		return Scope{}, Refuse(errOnPool)
	}

	return Scope{}, nil
}
