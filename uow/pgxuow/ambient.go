package pgxuow

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DB runs each call in the transaction of its context, or on the pool. It has the methods of sqlc's DBTX,
// and those that begin a transaction. Create it with [Ambient].
type DB struct {
	pool   *pgxpool.Pool
	router ambient.Router // finds the transaction of a call's context, or rejects the call
}

// Ambient is [uow.Ambient] for a unit of work from [Pool], and follows the same rules. Pass the result to
// repositories instead of the pool:
//
//	queries := db.New(pgxuow.Ambient(work))
//
// In a unit of work, other statements fail while CopyFrom runs, and until the results of SendBatch are
// closed. The methods Conn and LargeObjects of a transaction are not coordinated with other goroutines.
//
// To find the code that still uses the pool, install [Guard].
func Ambient(work *uow.UnitOfWork, opts ...uow.AmbientOption) *DB {
	// Ambient returns no error, so an invalid setup yields a DB whose calls all fail with that error.
	if err := work.Validate(); err != nil {
		return &DB{router: ambient.Failing(err)}
	}
	if err := ambient.CheckRuntime(); err != nil {
		return &DB{router: ambient.Failing(err)}
	}

	// This call also records that the pool has an ambient database. Except in a dry run, its transactions get a session
	// from now on, which lets only one goroutine at a time use the transaction's connection.
	router := backend.Of(work).AmbientRouter(ambient.Apply(opts))

	b, ok := backend.Of(work).Beginner().(beginner)
	if !ok {
		err := errors.New("pgxuow: Ambient needs a unit of work from pgxuow.Pool; for database/sql, use uow.Ambient")
		return &DB{router: ambient.Failing(err)}
	}

	return &DB{pool: b.pool, router: router}
}

// Guard returns a hook with which a pool refuses the calls that bypass a unit of work:
//
//	cfg.PrepareConn = pgxuow.Guard()
//
// A call on the pool then fails with [uow.ErrLostContext] if its context carries an open transaction, or if
// a handler with a transaction or a Do callback makes it. That includes a Do that would begin a second
// transaction. A context from [uow.Detach] is accepted. Guard cannot see a call without the context in
// another goroutine, or on a connection that was acquired earlier.
//
// A refusal also fails the unit of work, and is logged with [log/slog]. With [uow.DryRun], the
// call is only logged.
//
// pgx ignores BeforeAcquire if PrepareConn is set. To keep another hook, call both from one function.
func Guard(opts ...uow.AmbientOption) func(context.Context, *pgx.Conn) (bool, error) {
	guard := ambient.Guard(ambient.Apply(opts))
	return func(ctx context.Context, _ *pgx.Conn) (bool, error) {
		// Route logs a call that bypasses a unit of work. If it rejects the call, it also fails that unit of work.
		_, err := guard.Route(ctx)

		// true keeps the connection in the pool, because only the call is at fault. pgx fails that call with err.
		return true, err
	}
}

// executor runs a call. It is a *pgxpool.Pool, a scopeExecutor in a unit of work, or an observedExecutor in a dry run.
type executor interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
	SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults
	CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error)
}

// route returns the executor of a call, and the context to pass to it. If the router rejects the call, as for a lost
// context, route returns that error. The router has then logged it and failed the unit of work.
func (db *DB) route(ctx context.Context) (context.Context, executor, error) {
	scope, err := db.router.Route(ctx)

	// A scope has a session only if the call belongs in a transaction. err is nil in that case.
	if scope.Session != nil {
		return ctx, scopeExecutor{scope}, nil
	}

	// The call runs on the pool, unless the router has returned an error. OutsideTransaction keeps a Guard on the pool
	// from checking the call again.
	ctx = txmark.OutsideTransaction(ctx)

	// Only a dry run has an observer. It logs how the call would behave differently in a transaction.
	if observer := scope.Observer; observer != nil {
		observerOf := func(context.Context) *ambient.Observer { return observer }
		return ctx, observedExecutor{target: db.pool, observerFor: observerOf}, nil
	}

	return ctx, db.pool, err
}

// Exec is like [pgxpool.Pool.Exec].
func (db *DB) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	ctx, on, err := db.route(ctx)
	if err != nil {
		return pgconn.CommandTag{}, err
	}
	return on.Exec(ctx, sql, args...)
}

// Query is like [pgxpool.Pool.Query].
func (db *DB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	ctx, on, err := db.route(ctx)
	if err != nil {
		return failedRows{err}, err
	}
	return on.Query(ctx, sql, args...)
}

// QueryRow is like [pgxpool.Pool.QueryRow].
func (db *DB) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	ctx, on, err := db.route(ctx)
	if err != nil {
		return failedRows{err}
	}
	return on.QueryRow(ctx, sql, args...)
}

// SendBatch is like [pgxpool.Pool.SendBatch].
func (db *DB) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	ctx, on, err := db.route(ctx)
	if err != nil {
		return failedBatch{err}
	}
	return on.SendBatch(ctx, b)
}

// CopyFrom is like [pgxpool.Pool.CopyFrom].
func (db *DB) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	ctx, on, err := db.route(ctx)
	if err != nil {
		return 0, err
	}
	return on.CopyFrom(ctx, table, columns, source)
}

// Begin is like [pgxpool.Pool.Begin]. In a unit of work, it creates a savepoint.
func (db *DB) Begin(ctx context.Context) (pgx.Tx, error) { return db.BeginTx(ctx, pgx.TxOptions{}) }

// BeginTx is like [pgxpool.Pool.BeginTx]. In a unit of work, it creates a savepoint, and checks the
// isolation level as [uow.At] does. The other options are not enforced.
func (db *DB) BeginTx(ctx context.Context, opts pgx.TxOptions) (pgx.Tx, error) {
	scope, err := db.router.Route(ctx)
	if err != nil {
		return nil, err
	}

	if scope.Session == nil {
		return db.beginOnPool(ctx, opts, scope.Observer)
	}

	if err := scope.Tx.CheckIsolation(ctx, stricterLevels[opts.IsoLevel]); err != nil {
		return nil, err
	}

	return scopeExecutor{scope}.beginSavepoint(ctx, ambient.SavepointOptions{ReadOnly: opts.AccessMode == pgx.ReadOnly})
}

// beginOnPool begins a transaction on the pool, separate from any unit of work. observer is nil except in a dry run,
// where it logs how the transaction would behave differently as a savepoint.
func (db *DB) beginOnPool(ctx context.Context, opts pgx.TxOptions, observer *ambient.Observer) (pgx.Tx, error) {
	// The router has accepted the call, so OutsideTransaction keeps a Guard on the pool from checking it again.
	tx, err := db.pool.BeginTx(txmark.OutsideTransaction(ctx), opts)
	if err != nil {
		return tx, err
	}
	if observer == nil {
		return tx, nil
	}

	observer.Begin(stricterLevels[opts.IsoLevel])
	return observedTx{
		target: tx, observerFor: observer.ForCallInTx,
		fallbackTx:    fallbackTx{tx},
		beginObserver: observer,
	}, nil
}

// stricterLevels translates the isolation levels above Read Committed. Every PostgreSQL transaction
// satisfies the others, which map to sql.LevelDefault.
var stricterLevels = map[pgx.TxIsoLevel]sql.IsolationLevel{
	pgx.RepeatableRead: sql.LevelRepeatableRead,
	pgx.Serializable:   sql.LevelSerializable,
}
