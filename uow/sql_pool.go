package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
)

// watchedPool is a database/sql pool of a network database. It checks connections out explicitly, so that
// package halfopen can watch them.
//
// A watch detects a half-open connection, which accepts statements but never responds, and closes its socket. It needs
// the driver's connection for that, which the methods of *sql.DB do not reveal.
type watchedPool struct {
	db            *sql.DB
	checkOut      checkOutFunc
	driver        *poolDriver       // shared with the adapter; acquire may update it
	gate          *connpool.Gate    // counts the connections that are lost in abandoned calls
	monitor       *halfopen.Monitor // starts the watches, and holds their shared evidence
	statementKind halfopen.Kind     // whether the server's list of sessions shows the application's statements
	// driverIgnoresCancel is set if the driver may be lib/pq. After a cancellation, that driver sends a cancel
	// request and keeps waiting for the server.
	driverIgnoresCancel bool
	unwatchedCalls      atomic.Int32 // running calls of [callUnwatched]
	backends            pqBackends   // the sockets of lib/pq connections, for CloseEnded
}

// checkOutFunc returns a pooled connection, which is not watched yet.
type checkOutFunc func(context.Context) (*watchedConn, error)

// acquire checks out a connection and starts its watch. The caller closes the connection. acquire also identifies the
// driver if that is still unknown, and records the socket of a lib/pq connection for CloseEnded.
func (p *watchedPool) acquire(ctx context.Context) (*watchedConn, error) {
	conn, err := halfopen.Acquire(ctx, p.monitor, func(ctx context.Context) (*watchedConn, error) {
		// A checkout can make calls on a pooled connection. If that is half open, lib/pq keeps waiting even after ctx is
		// canceled, so the checkout runs in a goroutine that can be abandoned.
		if p.driverIgnoresCancel {
			return callOrAbandon(ctx, p, p.checkOut)
		}
		return p.checkOut(ctx)
	})
	if err != nil {
		if ctxErr := ctx.Err(); ctxErr != nil {
			return nil, ctxErr
		}
		return nil, err
	}

	conn.native = nativeConn(conn.Conn)
	p.driver.identifyFromConn(conn.native)

	if p.driverIgnoresCancel {
		p.backends.add(conn.native)
	}

	conn.watch = p.monitor.Watch(ctx, conn)
	conn.watch.SetKind(p.statementKind)
	return conn, nil
}

// acquireAndCall acquires a connection and passes it to first, which makes the first call on it. Like the methods of
// *sql.DB, it tries another connection if that one turns out to be broken, so first must be safe to repeat. If it
// returns nil, the connection is still checked out, and the caller must close it.
func (p *watchedPool) acquireAndCall(ctx context.Context, first func(*watchedConn) error) error {
	maxTries := 0
	for tries := 1; ; tries++ {
		conn, err := p.acquire(ctx)
		if err != nil {
			return err
		}

		err = conn.callWatched(first)
		if err == nil {
			return nil
		}
		_ = conn.Close()

		// Every connection in the pool may be closed, so allow a try for each, and a few for new ones.
		if tries == 1 {
			maxTries = p.db.Stats().OpenConnections + 3
		}
		if !errors.Is(err, driver.ErrBadConn) || tries >= maxTries {
			return err
		}
	}
}

// withConn is like acquireAndCall, for a callback that makes the only call on the connection. It returns the connection
// to the pool afterward. After an error, acquireAndCall closes the connection a second time, which is harmless.
func (p *watchedPool) withConn(ctx context.Context, only func(*watchedConn) error) error {
	return p.acquireAndCall(ctx, func(conn *watchedConn) error {
		err := only(conn)
		_ = conn.Close()
		return err
	})
}

// ping pings over a watched connection. A server answers a ping immediately, so the kind Instant lets the watch close
// the connection without consulting the server's list of sessions.
func (p *watchedPool) ping(ctx context.Context) error {
	return p.withConn(ctx, func(conn *watchedConn) error {
		conn.watch.SetKind(halfopen.Instant)
		began := time.Now()
		err := conn.PingContext(conn.linkContext(ctx))

		// On MySQL, whose kind is Opaque, the watch of a stuck statement may need a second unresponsive connection as
		// evidence. This ping can be that evidence. But if its caller gives up first, the driver closes the connection
		// before the ping's own watch has judged it. Suspect records the evidence in that case. A ping that failed
		// within Interval/5, normally one second, was not waiting on an unresponsive connection.
		failedSlowly := err != nil && time.Since(began) > halfopen.Interval/5
		if failedSlowly && p.statementKind == halfopen.Opaque {
			p.monitor.Suspect()
		}
		return err
	})
}

// query runs a query outside a transaction. Closing the rows returns their connection to the pool.
func (p *watchedPool) query(ctx context.Context, query string, args []any) (result Rows, err error) {
	err = p.acquireAndCall(ctx, func(conn *watchedConn) error {
		// This is a query of the library, which even MySQL shows in its list of sessions.
		conn.watch.SetKind(halfopen.Listed)
		rows, err := conn.QueryContext(conn.linkContext(ctx), query, args...) //nolint:rowserrcheck // the caller reads the rows
		if err != nil {
			return err
		}

		result = releasingRows{Rows: rows, release: func() { _ = conn.Close() }}
		return nil
	})
	return result, err
}

// prepareAndQuery is like query, but prepares a named statement for this one call. Look falls back to it if a cached
// statement is unavailable. Look never does that on MySQL, so the watch already has the kind Listed.
//
// lib/pq would otherwise send an unnamed statement and its arguments in two round trips. Between them, a pooler could
// let another client replace that statement.
func (p *watchedPool) prepareAndQuery(ctx context.Context, query string, args []any) (result Rows, err error) {
	err = p.acquireAndCall(ctx, func(conn *watchedConn) error {
		stmt, err := conn.PrepareContext(ctx, query)
		if err != nil {
			return err
		}

		closeStmt := func() { _ = stmt.Close() }
		rows, err := stmt.QueryContext(ctx, args...) //nolint:rowserrcheck // the caller reads the rows
		if err != nil {
			closeStmt()
			return err
		}

		release := func() {
			closeStmt()
			_ = conn.Close()
		}
		result = releasingRows{Rows: rows, release: release}
		return nil
	})
	return result, err
}

// Available reports whether the pool has an idle connection. A checkout that timed out anyway was not waiting for a
// busy pool.
func (p *watchedPool) Available() bool { return p.db.Stats().Idle > 0 }

// Served implements [halfopen.Pool]. It returns 0, because database/sql does not serve waiting checkouts in order.
// [halfopen.Acquire] can therefore restart a checkout without making it lose its place in a queue.
func (*watchedPool) Served() int64 { return 0 }

// DiscardIdle closes the idle connections after one connection was found half open, because they probably are too. It
// checks out each one and closes it, because SetMaxIdleConns(0) would overwrite the application's setting.
func (p *watchedPool) DiscardIdle() {
	// One round is not enough: a connection that is released meanwhile can take the place of an older one.
	const rounds = 3
	for range rounds {
		var discarding sync.WaitGroup
		for range p.db.Stats().Idle {
			discarding.Go(p.discardOne)
		}
		discarding.Wait()
	}
}

// discardOne checks out a connection, and closes it instead of returning it to the pool.
func (p *watchedPool) discardOne() {
	// pgx can ping a connection at checkout, which hangs if that is half open. The short timeout ends the ping, and the
	// failed ping discards the connection too.
	const timeout = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	conn, err := p.acquire(ctx)
	if err != nil {
		return // there is no connection to discard
	}

	// Close the socket first. Discarding a lib/pq connection closes its prepared statements, which would wait for the
	// server.
	conn.CloseSocket()
	conn.discard()
	_ = conn.Close()
}

// Direct lets package halfopen query the server over a temporary connection, because those of the pool may all be half
// open or in use.
func (p *watchedPool) Direct(ctx context.Context, use func(halfopen.Query) error) error {
	return withDirectConn(ctx, p.db, func(conn *sql.Conn) error {
		// lib/pq would keep waiting for the server after a cancellation.
		native := nativeConn(conn)
		stop := context.AfterFunc(ctx, func() { closeSocket(native) })
		defer stop()

		return use(func(statement string) ([]string, error) {
			return queryLastColumn(ctx, conn, statement)
		})
	})
}

// queryLastColumn returns the last column of each row of a statement.
func queryLastColumn(ctx context.Context, conn *sql.Conn, statement string) (values []string, err error) {
	rows, err := conn.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()

	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}

	for rows.Next() {
		// All columns are scanned into one variable, so the last one remains.
		var last string
		err := rows.Scan(slices.Repeat([]any{&last}, len(columns))...)
		values = append(values, last)
		if err != nil {
			return values, err
		}
	}

	return values, rows.Err()
}

// withDirectConn calls use with a temporary connection outside the pool.
func withDirectConn(ctx context.Context, pool *sql.DB, use func(*sql.Conn) error) error {
	db, err := openDirect(pool)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()

	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	return use(conn)
}
