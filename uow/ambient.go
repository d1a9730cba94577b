package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Ambient returns a database for repositories and ORMs that know nothing about units of work. Pass it to
// them instead of the pool of work:
//
//	db := uow.Ambient(work)
//
// The context of each call decides where the call runs:
//
//   - If the context carries a transaction on that pool, as in a handler or in [UnitOfWork.Do], the call
//     runs in that transaction, and needs no other connection. BeginTx creates a savepoint.
//   - If a handler with a transaction or a Do callback passes another context, or calls a method that
//     takes none, the call fails with [ErrLostContext]. The error names the call site. It also fails in
//     a Do that was given such a context.
//   - If the transaction in the context has ended or is on another pool, the call fails.
//   - Otherwise the call runs on the pool. That includes leased handlers and contexts from [Detach].
//
// Ambient cannot see calls on the pool itself, or calls without the context in another goroutine.
// Their writes are not rolled back.
//
// # Sharing the transaction
//
// Statements from several goroutines run one at a time, and so do those of the stores. If a statement
// needs the connection while rows are open, the remaining rows are read into memory. Statements on the
// transaction from [Tx] are not coordinated with either.
//
// A rollback to a savepoint undoes every write since that savepoint. If one of those writes was made
// outside the *sql.Tx, or without the context of the nested Do, the whole unit of work fails. A query that
// begins with SELECT does not count as a write, even if it calls a function that writes. The unit of work
// also fails if a *sql.Tx is left open, or if a statement is canceled while it runs. On PostgreSQL, it
// fails after any failed statement that is not in a savepoint.
//
// The isolation level of BeginTx is checked as for [At], and ReadOnly has no effect on a savepoint.
//
// # The pool
//
// Set connection limits on the pool, and read its statistics there. Closing the result does not close the
// pool. [sql.Conn.Raw] does not reach the pool's driver.
//
// work must come from [SQL] or [SQLX]; otherwise every call fails. For native pgx, use pgxuow.Ambient.
func Ambient(work *UnitOfWork, opts ...AmbientOption) *sql.DB {
	if err := work.Validate(); err != nil {
		return ambient.Invalid(err)
	}
	std, ok := work.beginner.(stdBeginner)
	if !ok {
		return ambient.Invalid(errors.New("uow: Ambient needs a unit of work from uow.SQL or uow.SQLX; for native pgx, use pgxuow.Ambient"))
	}
	return ambient.Open(std.db, work.router(opts))
}

// AmbientOption configures [Ambient] and pgxuow.Ambient.
type AmbientOption func(*ambientOptions)

type ambientOptions struct{ logOnly bool }

// LogOnly runs a call that [Ambient] would refuse because of its context on the pool, where its writes are
// not rolled back. It logs the event context_lost once per call site: with the router's logger while a
// handler has a transaction, and otherwise with [log/slog]. Use it to find those sites in a running service.
func LogOnly() AmbientOption { return func(o *ambientOptions) { o.logOnly = true } }

func init() {
	ambient.RouterOf = func(work, opts any) (any, ambient.Router) {
		w := work.(*UnitOfWork)
		return w.beginner, w.router(opts.([]AmbientOption))
	}
}

func (w *UnitOfWork) router(opts []AmbientOption) ambient.Router {
	var o ambientOptions
	for _, opt := range opts {
		opt(&o)
	}
	if w.gate != nil {
		w.gate.Ambient.Store(true)
	}
	r := ambient.Router{Find: func(ctx context.Context) (ambient.Scope, error) { return w.scopeOf(ctx, o.logOnly) }}
	if o.logOnly {
		r.Log = func(ctx context.Context, refusal *ambient.Refusal) { w.logLostContext(ctx, refusal.Site) }
	}
	return r
}

var errOtherPool = fmt.Errorf("%w for this database: the transaction in the context is on another pool; pass uow.Detach(ctx) to commit the call separately", ErrNoTransaction)

// scopeOf returns the innermost transaction on the pool of w, even if it belongs to another unit of work,
// such as the result of WithIsolation.
func (w *UnitOfWork) scopeOf(ctx context.Context, logOnly bool) (ambient.Scope, error) {
	innermost, marked := ctx.Value(contextKey{}).(*carried)
	if !marked {
		if inUnit, _ := introspect.Enclosing(); inUnit {
			return ambient.Scope{}, ambient.Refuse(ambient.ErrNoContext)
		}
	}
	for c := innermost; c != nil; c = c.outer {
		switch t := c.tx; {
		case t.work.gate != w.gate:
			continue
		case t.done.Load():
			return ambient.Scope{}, ambient.Refuse(errKept)
		case t.lostAt != "" && !logOnly:
			return ambient.Scope{}, &ambient.Refusal{Reason: ambient.ErrLostDo, Site: t.lostAt}
		case t.lostAt != "":
			w.logLostContext(ctx, t.lostAt) // the call stays in the transaction of that Do
		}
		return ambient.Scope{Session: c.tx.startSession(), Tx: sessionTx{c.tx}, Savepoint: c.savepoint}, nil
	}
	if innermost != nil {
		return ambient.Scope{}, ambient.Refuse(errOtherPool)
	}
	return ambient.Scope{}, nil
}
