package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ctxlink"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
)

// watchedConn is a pooled connection with a watch. The watch closes the connection if it becomes half open, which means
// that it accepts statements but never responds. watchedConn holds all the state of one checkout, so that a transaction
// needs few allocations.
//
// pgx retains the context of its last batch, and that of its last other call. A delivery's context refers to its
// message, so an idle connection would hold a payload. Those calls therefore get lastBatchCtx or lastCallCtx, which
// stand in for the caller's context until Release cuts them from it.
type watchedConn struct {
	*pgxpool.Conn
	socket                    halfopen.SocketConn
	watch                     *halfopen.Watch
	lastBatchCtx, lastCallCtx ctxlink.Link

	txOptions      pgx.TxOptions // for BEGIN; set by Reserve
	setupStatement string        // a statement to run directly after BEGIN, or ""; set by DeferSetup
	tx             ownTx         // set by attachTx
}

// acquire checks out a connection and starts watching it. The caller releases it.
func (b beginner) acquire(ctx context.Context) (*watchedConn, error) {
	conn, err := halfopen.Acquire(ctx, b.monitor, b.pool.Acquire)
	if err != nil {
		return nil, err
	}
	c := &watchedConn{Conn: conn, socket: halfopen.SocketConn{Socket: conn.Conn().PgConn().Conn()}}

	// A watch uses its context only to interrupt a driver that ignores a cancellation. pgx reacts to cancellations
	// itself, so this watch gets an empty context.
	c.watch = b.monitor.Watch(context.Background(), &c.socket)
	return c, nil
}

// attachTx stores the transaction that has begun on c, and returns it as a [uow.Conn]. Its Commit or Rollback releases
// c.
func (c *watchedConn) attachTx(tx pgx.Tx) *ownTx {
	c.tx = ownTx{joinedTx: joinedTx{tx}, pooled: c, watch: c.watch}
	return &c.tx
}

// Release stops the watch, returns the connection to the pool, and cuts the links through which pgx would retain the
// delivery's context. Further calls do nothing.
func (c *watchedConn) Release() {
	c.watch.Stop()
	c.Conn.Release()
	c.lastBatchCtx.Cut()
	c.lastCallCtx.Cut()
}

// closesOnCancel reports whether pgx is known to react to a cancellation as a watch does, by closing conn.
// An application can install another handler, for example to send a cancel request instead. The answer is
// cached on the connection. If it is false, [ownTx.Commit] leaves the cancellation to pgx instead of the watch.
func closesOnCancel(conn *pgx.Conn) bool {
	const key = "watermill-inbox/closesOnCancel"
	data := conn.PgConn().CustomData()
	if closes, known := data[key].(bool); known {
		return closes
	}

	closes := false
	if build := conn.Config().BuildContextWatcherHandler; build != nil { // pgxpool.New2 leaves it nil
		handler, isDefault := build(conn.PgConn()).(*pgconn.DeadlineContextWatcherHandler)
		closes = isDefault && handler.DeadlineDelay == 0
	}

	data[key] = closes
	return closes
}

// releasingRows releases its connection after the last row, as the rows of a pool do.
type releasingRows struct {
	pgx.Rows
	conn *watchedConn
}

func (r releasingRows) Next() bool {
	more := r.Rows.Next()
	if !more {
		r.Close()
	}
	return more
}

// Err returns [halfopen.ErrUnresponsive] instead of pgx's error if the watch has closed the connection.
func (r releasingRows) Err() error { return r.conn.watch.Explain(r.Rows.Err()) }

func (r releasingRows) Close() {
	r.Rows.Close()
	r.conn.Release()
}

// Monitor returns the monitor of half-open connections, which the router's readiness check consults.
func (b beginner) Monitor() *halfopen.Monitor { return b.monitor }

// watchedPool lets package halfopen inspect the pool, reset it, and query the server outside it. [halfopen.Pool]
// documents the methods.
type watchedPool struct{ pool *pgxpool.Pool }

// Available reports whether a checkout has no reason to wait. If a checkout times out anyway, package halfopen
// concludes that it has met a half-open connection. Available is therefore false while a connection is being opened,
// because the checkout may only be waiting for that slow attempt.
func (p watchedPool) Available() bool {
	stat := p.pool.Stat()
	return stat.AcquiredConns() < stat.MaxConns() && stat.ConstructingConns() == 0
}

// Served returns the number of checkouts so far. While it grows, the pool's queue is moving, so a waiting checkout is
// not restarted.
func (p watchedPool) Served() int64 { return p.pool.Stat().AcquireCount() }

// CloseEnded does nothing. Only lib/pq holds unresponsive connections permanently.
func (watchedPool) CloseEnded() {}

// DiscardIdle closes the idle connections after one connection was found half open, because they probably are too.
// Reset also closes the connections in use, when they are released.
func (p watchedPool) DiscardIdle() { p.pool.Reset() }

// Direct lets package halfopen query the server over a temporary connection, because those of the pool may all be half
// open or in use. QueryExecModeExec prepares no named statement, so it also works behind a pooler.
func (p watchedPool) Direct(ctx context.Context, use func(halfopen.Query) error) error {
	conn, err := connectOutsidePool(ctx, p.pool, p.pool.Config())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()

	return use(func(statement string) ([]string, error) {
		rows, _ := conn.Query(ctx, statement, pgx.QueryExecModeExec) // CollectRows returns the error
		return pgx.CollectRows(rows, pgx.RowTo[string])
	})
}
