// Package pgxuow runs units of work directly on pgx, without database/sql:
//
//	work := uow.New(pgxuow.Pool(pool), dialect.Postgres)
//
// Most applications need only [Pool]. [Ambient] lets existing repositories join the transaction.
//
// A unit of work acquires its connection immediately but defers BEGIN until the first statement.
// BEGIN and the insert of the inbox row share one round trip, so the inbox adds no round trip
// to the transaction.
//
// All query exec modes of pgx are supported. Behind a connection pooler in transaction mode, such
// as PgBouncer, use pgx.QueryExecModeExec.
//
// Package migrate needs a *sql.DB. Create one from the pool with pgx's stdlib.OpenDBFromPool.
//
// This is a separate package so that only its users link pgx.
package pgxuow

// Where to start reading: this file has the adapter, reserved.go sends BEGIN, and conn.go runs and ends the
// transaction. ambient*.go and dry_run.go implement Ambient. Each other file adds one optional feature.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Pool returns a [uow.Beginner] for a pgx pool. With it, [uow.Tx] returns a pgx.Tx, and
// [uow.UnitOfWork.Join] accepts a pgx.Tx. The caller opens and closes pool, which can come from
// pgxpool.New, NewWithConfig or New2.
func Pool(pool *pgxpool.Pool) uow.Beginner {
	return beginner{pool: pool, monitor: halfopen.NewMonitor(watchedPool{pool}, halfopen.Postgres)}
}

// beginner is the driver adapter for a pgx pool. Its monitor closes connections that are half open, which means that
// they accept statements but never respond.
type beginner struct {
	pool    *pgxpool.Pool
	monitor *halfopen.Monitor
}

var (
	_ uow.Pipeliner = beginner{}
	_ uow.Looker    = beginner{}
	_ uow.Renewer   = beginner{}
)

func (b beginner) Validate() error {
	if b.pool == nil {
		return errors.New("pgxuow: the pool is nil; pass an open *pgxpool.Pool")
	}
	return nil
}

// Renew closes the pool's connections, so that the next transaction reconnects. Package uow calls it when a read-only
// server has rejected a write: after a failover, the pool could otherwise stay connected to the former primary.
// Connections in use are closed when they are released.
//
// Renew keeps the connections only if a test query shows that the server is writable, because then only the caller's
// transaction was read-only. If that query fails, Renew closes them.
func (b beginner) Renew(ctx context.Context) {
	const query = `SELECT NOT pg_is_in_recovery() AND NOT current_setting('transaction_read_only')::boolean`

	// OutsideTransaction marks the call as deliberate. A [Guard] on the pool could otherwise reject it as a lost
	// context. The simple protocol prepares no statement, so it also works behind a pooler.
	var writable bool
	row := b.pool.QueryRow(txmark.OutsideTransaction(ctx), query, pgx.QueryExecModeSimpleProtocol)
	if err := row.Scan(&writable); err != nil {
		b.pool.Reset()
		return
	}

	if !writable {
		b.pool.Reset()
	}
}

// Begin acquires a connection and sends BEGIN immediately.
func (b beginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	r, err := b.Reserve(ctx, opts)
	if err != nil {
		return nil, err
	}
	return r.Begin(ctx)
}

// Reserve acquires a connection and stores opts on it, but does not send BEGIN yet, so that BEGIN can share a round
// trip with the first query. The pool first pings a connection that has been idle for a while.
func (b beginner) Reserve(ctx context.Context, opts sql.TxOptions) (uow.Reserved, error) {
	native, err := pgxTxOptions(opts)
	if err != nil {
		return nil, err
	}

	pooled, err := b.acquire(ctx)
	if err != nil {
		return nil, beginError(ctx, err)
	}

	pooled.txOptions = native
	return reservedConn{pooled}, nil
}

// Look runs a query on the pool, outside any transaction. It takes one round trip in pgx's pooler-safe exec modes. The
// rows hold their connection until they are read to the end or closed.
func (b beginner) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	// OutsideTransaction marks the call as deliberate. A [Guard] on the pool could otherwise reject it as a lost
	// context.
	conn, err := b.acquire(txmark.OutsideTransaction(ctx))
	if err != nil {
		return nil, err
	}

	// The monitor can find this query in the server's list of running statements, and so tell a slow query from a
	// half-open connection.
	conn.watch.SetKind(halfopen.Listed)

	// pgx retains the context of its last call, and that context can refer to a message. pgx therefore gets
	// lastCallCtx, which forwards to ctx only until Release, so that the idle connection retains no message.
	r, err := conn.Query(conn.lastCallCtx.To(ctx), query, args...)
	if err != nil {
		conn.Release()
		return nil, conn.watch.Explain(addPoolerRemedy(err))
	}

	return rows{Rows: releasingRows{Rows: r, conn: conn}}, nil
}

// Adopt accepts any pgx.Tx, whether it comes from a pool, a single connection or a pgx savepoint.
func (b beginner) Adopt(tx any) (uow.Conn, error) {
	native, ok := tx.(pgx.Tx)
	if !ok || introspect.IsNil(tx) {
		return nil, fmt.Errorf("%w: cannot join %T; pass an open pgx.Tx", uow.ErrWrongType, tx)
	}
	return joinedTx{native}, nil
}

// pgxTxOptions translates the options of database/sql. PostgreSQL implements snapshot isolation as Repeatable Read.
func pgxTxOptions(opts sql.TxOptions) (native pgx.TxOptions, err error) {
	switch opts.Isolation {
	case sql.LevelDefault:
	case sql.LevelReadUncommitted:
		native.IsoLevel = pgx.ReadUncommitted
	case sql.LevelReadCommitted:
		native.IsoLevel = pgx.ReadCommitted
	case sql.LevelRepeatableRead, sql.LevelSnapshot:
		native.IsoLevel = pgx.RepeatableRead
	case sql.LevelSerializable:
		native.IsoLevel = pgx.Serializable
	default:
		return native, fmt.Errorf("pgxuow: isolation level %s is not supported by PostgreSQL", opts.Isolation)
	}

	if opts.ReadOnly {
		native.AccessMode = pgx.ReadOnly
	}

	return native, nil
}

// beginError returns the error for a transaction that could not begin. That is ctx.Err() if ctx is canceled. Otherwise
// it is err, marked as a broken connection unless the server or a [Guard] has rejected the call.
func beginError(ctx context.Context, err error) error {
	if ctxErr := ctx.Err(); ctxErr != nil {
		return ctxErr
	}
	if errors.Is(err, uow.ErrLostContext) { // from Guard
		return err
	}
	return asBadConn(addPoolerRemedy(err))
}

// asBadConn wraps err in driver.ErrBadConn, so that it is classified as a broken connection. Server
// errors and pgx's transaction state errors are returned unchanged.
func asBadConn(err error) error {
	if err == nil {
		return nil
	}
	var serverErr *pgconn.PgError
	if errors.As(err, &serverErr) || errors.Is(err, pgx.ErrTxCommitRollback) || errors.Is(err, pgx.ErrTxClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrBadConn, err)
}
