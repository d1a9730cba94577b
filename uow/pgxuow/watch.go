package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxlink"
	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
)

// watchedConn is a pooled connection that is closed if it becomes half open.
type watchedConn struct {
	*pgxpool.Conn
	watch *halfopen.Watch
	// pgx retains the context of its last batch, and that of its last other call.
	batch, last *ctxlink.Link
}

// lastCall returns the context for the last call before Release.
func (c *watchedConn) lastCall(ctx context.Context) context.Context {
	c.last = ctxlink.To(ctx)
	return c.last
}

func (b beginner) acquire(ctx context.Context) (*watchedConn, error) {
	conn, err := halfopen.Acquire(ctx, b.monitor, b.pool.Acquire)
	if err != nil {
		return nil, err
	}
	socket := halfopen.SocketConn{Socket: conn.Conn().PgConn().Conn()}
	return &watchedConn{Conn: conn, watch: b.monitor.Watch(context.Background(), socket)}, nil // pgx handles cancellations itself
}

// Release returns the connection to the pool. Further calls do nothing.
func (c *watchedConn) Release() {
	c.watch.Stop()
	c.Conn.Release()
	c.batch.Cut()
	c.last.Cut()
}

// closesOnCancel reports whether pgx is known to react to a cancellation as a watch does, by closing conn. An
// application can install another handler, for example to send a cancel request instead.
func closesOnCancel(conn *pgx.Conn) bool {
	const key = "watermill-inbox/closesOnCancel"
	data := conn.PgConn().CustomData()
	closes, known := data[key].(bool)
	if !known {
		if build := conn.Config().BuildContextWatcherHandler; build != nil { // pgxpool.New2 leaves it nil
			handler, isDefault := build(conn.PgConn()).(*pgconn.DeadlineContextWatcherHandler)
			closes = isDefault && handler.DeadlineDelay == 0
		}
		data[key] = closes
	}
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

func (r releasingRows) Err() error { return r.conn.watch.Explain(r.Rows.Err()) }

func (r releasingRows) Close() {
	r.Rows.Close()
	r.conn.Release()
}

// Monitor implements [halfopen.Monitored].
func (b beginner) Monitor() *halfopen.Monitor { return b.monitor }

// watchedPool implements [halfopen.Pool].
type watchedPool struct{ pool *pgxpool.Pool }

func (p watchedPool) Available() bool {
	stat := p.pool.Stat()
	return stat.AcquiredConns() < stat.MaxConns() && stat.ConstructingConns() == 0
}

func (p watchedPool) Served() int64 { return p.pool.Stat().AcquireCount() }

func (watchedPool) CloseEnded() {}

// DiscardIdle also closes the connections in use, when they are released.
func (p watchedPool) DiscardIdle() { p.pool.Reset() }

func (p watchedPool) Direct(ctx context.Context, use func(halfopen.Query) error) error {
	conn, err := connect(ctx, p.pool, p.pool.Config())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return use(func(statement string) ([]string, error) {
		rows, _ := conn.Query(ctx, statement, pgx.QueryExecModeExec) // CollectRows returns the error
		return pgx.CollectRows(rows, pgx.RowTo[string])
	})
}
