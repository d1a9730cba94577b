package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"sync/atomic"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ctxlink"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// watchedConn is a checked-out database/sql connection. Its watch closes the socket if the connection becomes half
// open, which means that it accepts statements but never responds. A SQLite connection from
// [stdBeginner.beginOnPinnedConn] has no watch.
type watchedConn struct {
	*sql.Conn
	sqlxConn         *sqlx.Conn // nil unless the pool comes from [SQLX]
	native           any        // the driver's connection, which is only inspected
	watch            *halfopen.Watch
	closeMu          sync.Mutex                   // held during Close, so that AwaitResponse also waits for Close
	mustCloseAfterTx atomic.Bool                  // set while a transaction is open; see takeCloseDuty
	discardOnClose   atomic.Bool                  // set if the application may have left session state behind
	link             atomic.Pointer[ctxlink.Link] // cut by Close, so that an idle connection retains no message
	txCtx            atomic.Pointer[txContext]    // the transaction's context, which Close detaches from this connection
}

// linkContext returns a context for a call of the driver, and stores it so that Close can cut it from ctx. The driver
// retains its last context, and an idle connection would otherwise retain the message that ctx refers to.
func (c *watchedConn) linkContext(ctx context.Context) context.Context {
	link := ctxlink.To(ctx)
	c.link.Store(link)
	return link
}

// nativeConn returns the driver's connection behind conn, or nil if conn is closed.
func nativeConn(conn *sql.Conn) (native any) {
	_ = conn.Raw(func(c any) error {
		native = c
		return nil
	})
	return native
}

// callWatched calls f, and replaces its error with [halfopen.ErrUnresponsive] if the watch has closed the socket.
//
// If the driver panics in f, the caller never closes the connection, so callWatched stops the watch. It does not close
// the connection itself, because Close would block after such a panic.
func (c *watchedConn) callWatched(f func(*watchedConn) error) error {
	returned := false
	defer func() {
		if !returned {
			c.watch.Stop()
		}
	}()

	err := f(c)
	returned = true
	return c.watch.Explain(err)
}

// AwaitResponse blocks while the driver is waiting for the server. The watch calls it to measure how long a call takes.
// database/sql holds the connection's lock during each call of the driver, and Raw waits for that lock.
func (c *watchedConn) AwaitResponse() {
	defer func() { _ = recover() }() // Raw can panic if the connection is closed concurrently

	if err := c.Raw(func(any) error { return nil }); err != nil {
		// Raw fails immediately once Close has begun, but Close itself can be waiting for the server.
		c.closeMu.Lock()
		defer c.closeMu.Unlock()
	}
}

// CloseSocket implements [halfopen.Conn].
func (c *watchedConn) CloseSocket() bool { return closeSocket(c.native) }

// closeSocket closes the socket of native, a driver's connection, which makes any blocked call on it return. It reports
// false if it cannot find the socket.
func closeSocket(native any) bool {
	socket, _ := introspect.Socket(native) // the router logs the error at startup
	return halfopen.SocketConn{Socket: socket}.CloseSocket()
}

// discard closes the connection instead of returning it to the pool. database/sql does that if the function passed to
// Raw returns driver.ErrBadConn.
func (c *watchedConn) discard() {
	c.closeMu.Lock()
	defer c.closeMu.Unlock()
	_ = c.Raw(func(any) error { return driver.ErrBadConn })
}

// Close stops the watch and returns the connection to the pool. It discards the connection instead if the watch has
// closed its socket, or if discardOnClose is set. The driver retains its last context, so Close also cuts that
// context's references to the message and to c.
func (c *watchedConn) Close() error {
	if c.watch != nil {
		defer c.watch.Stop()
		if c.watch.Closed() || c.discardOnClose.Load() {
			c.discard()
		}
	}

	c.closeMu.Lock()
	defer c.closeMu.Unlock()
	defer c.link.Load().Cut()

	txCtx := c.txCtx.Swap(nil)
	if txCtx != nil {
		txCtx.conn.Store(nil)
	}

	return c.Conn.Close()
}

// newTxContext returns the context for beginTx, which only cancel cancels. It has the values of ctx until Close. c
// stores the context, so that Close can cut its references to ctx and to c.
func (c *watchedConn) newTxContext(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	txCtx := new(txContext)
	txCtx.Context, cancel = context.WithCancel(txCtx.values.WithoutCancel(ctx))
	txCtx.conn.Store(c)
	c.link.Store(&txCtx.values)
	c.txCtx.Store(txCtx)
	return txCtx, cancel
}

// beginTx is a [beginFunc] that sends BEGIN on c. After a success, it sets mustCloseAfterTx, so that whichever code
// ends the transaction also closes c; see takeCloseDuty.
func (c *watchedConn) beginTx(ctx context.Context, opts *sql.TxOptions) (tx *sql.Tx, native any, err error) {
	// A server answers BEGIN immediately, so the watch need not allow for a slow statement.
	previous := c.watch.SetKind(halfopen.Instant)
	defer c.watch.SetKind(previous)

	if c.sqlxConn != nil {
		tx, native, err = fromSQLX(c.sqlxConn.BeginTxx(ctx, opts))
	} else {
		tx, native, err = fromSQL(c.BeginTx(ctx, opts))
	}
	c.mustCloseAfterTx.Store(err == nil)
	return tx, native, err
}

// takeCloseDuty takes over the duty to close c after its transaction. It returns true only to the first caller after
// BEGIN, which is either the library's Commit or Rollback, or txContext if the application ends the transaction. c is
// nil if the transaction is not watched.
func (c *watchedConn) takeCloseDuty() bool { return c != nil && c.mustCloseAfterTx.Swap(false) }

// endTxAndClose commits or rolls back by calling send, and closes c. It ignores an error of Close, which does not
// change the transaction's outcome.
func (c *watchedConn) endTxAndClose(send func() error) error {
	// COMMIT and ROLLBACK can be slow, but the server's list of sessions shows them while they run.
	c.watch.SetKind(halfopen.Listed)
	err := c.callWatched(func(*watchedConn) error { return send() })
	_ = c.Close()
	return err
}

// txContext is the context that is passed to BeginTx. It returns the connection to the pool when the
// application ends the transaction itself, as DB.BeginTx does. Otherwise the application's next query
// would block on a pool of one.
//
// It learns of that end indirectly. database/sql derives a context from it, for which package context
// calls the method AfterFunc. When the transaction ends, database/sql cancels the derived context, and
// package context calls the function that AfterFunc returned.
type txContext struct {
	context.Context
	values ctxlink.Link                // hides the embedded context from package context, which would bypass AfterFunc
	conn   atomic.Pointer[watchedConn] // nil after Close, because the driver retains this context
}

func (c *txContext) Value(key any) any { return c.values.Value(key) }

// AfterFunc behaves like [context.AfterFunc]. The function that it returns is called when the transaction ends. That
// function also closes the connection, unless the library's Commit or Rollback has claimed that duty.
func (c *txContext) AfterFunc(f func()) func() bool {
	stop := context.AfterFunc(c.Context, f)
	return func() bool {
		if conn := c.conn.Load(); conn.takeCloseDuty() {
			go func() { _ = conn.Close() }() // Close blocks until the transaction, which is only now ending, has released conn
		}
		return stop()
	}
}

// releasingRows calls release when its rows are closed. release may be called more than once.
type releasingRows struct {
	*sql.Rows
	release func()
}

func (r releasingRows) Next() bool {
	more := r.Rows.Next()
	if !more {
		_ = r.Close() // like *sql.Rows, release the connection after the last row; Err reports failures
	}
	return more
}

func (r releasingRows) Close() error {
	defer r.release()
	return r.Rows.Close()
}
