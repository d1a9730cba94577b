package uow

import (
	"cmp"
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// This file connects a transaction to its session. The session locks the transaction's connection for each statement of
// [Ambient] and the stores, because goroutines would otherwise use it concurrently. Only the transactions on a pool
// with an ambient database have one.

// hasAmbient reports whether an ambient database was created for the pool, other than for a dry run. The flag is on
// w.gate, which all units of work on the pool share.
func (w *UnitOfWork) hasAmbient() bool { return w.gate != nil && w.gate.Ambient.Load() }

// realTx returns the real transaction. That is t, unless t is one handler's use of a shared transaction; see [internalAPI.Lend].
func (t *tx) realTx() *tx { return cmp.Or(t.sharedTx, t) }

// session returns the session of t, or nil.
func (t *tx) session() *ambient.Session { return t.realTx().ambientSession.Load() }

// ensureSession returns the session of t, and creates it if necessary. A transaction that began before the
// call of Ambient has none yet.
func (t *tx) ensureSession() *ambient.Session {
	if t.session() == nil {
		t.realTx().ambientSession.CompareAndSwap(nil, ambient.NewSession())
	}
	return t.session()
}

// scope returns the session of t together with the savepoint, if any, in which a call with ctx runs. t must have a
// session.
func (t *tx) scope(ctx context.Context) ambient.Scope {
	return ambient.Scope{Session: t.session(), Tx: sessionTx{t}, Savepoint: carriedBy(ctx).savepointOf(t)}
}

// nativeTx returns the driver's transaction for [Tx], and first sends a deferred BEGIN.
//
// The session cannot see the statements that the application runs on that transaction, so nativeTx records a write in
// advance. The rollback of another goroutine's savepoint then cannot undo such a statement silently.
func (t *tx) nativeTx(ctx context.Context) (native any, err error) {
	if t.session() == nil {
		return sessionTx{t}.Native()
	}
	err = t.scope(ctx).Use(context.WithoutCancel(ctx), ambient.Write, func() (_ ambient.Reader, err error) {
		native, err = sessionTx{t}.Native()
		return nil, err
	})
	return native, err
}

// sessionTx gives package ambient, which cannot import this package, access to a transaction. [ambient.Transaction]
// documents the methods.
type sessionTx struct{ t *tx }

func (s sessionTx) Ended() error {
	if s.t.ended.Load() {
		return errUsedAfterEnd
	}
	return nil
}

func (s sessionTx) Joined() bool { return s.t.joined }

func (s sessionTx) OnSQLite() bool { return s.t.work.dialect.Name == dialect.SQLite.Name }

func (s sessionTx) Conflicts(err error) bool { return s.t.work.Class(err) == dialect.Retryable }

func (s sessionTx) CheckIsolation(ctx context.Context, asked sql.IsolationLevel) error {
	return s.t.checkIsolation(ctx, asked)
}

func (s sessionTx) Reject(ctx context.Context, reason error) error { return s.t.reject(ctx, reason) }

// Callbacks is called when a savepoint begins. If the savepoint is rolled back, the hooks that were registered in it
// must run as not committed. The session does that in two steps. While it holds its lock, it calls the returned
// function, which removes those hooks from the transaction and returns a second function. After unlocking, it calls the
// second function, which runs the hooks. A hook may use the database, and so need the lock itself.
func (s sessionTx) Callbacks() func() func() {
	hooksBefore := s.t.hookCount()
	return func() func() {
		removed := s.t.takeHooks(hooksBefore)
		return func() { runHooks(removed, notCommitted) }
	}
}

// Discard has the connection closed when the transaction ends. A *sql.Conn of the ambient database may have left a
// session lock or setting on it, which must not reach the pool's next user.
//
// Discard does nothing for a joined transaction, whose connection the library does not hold, or on SQLite.
func (s sessionTx) Discard() {
	if std, ok := s.t.conn.(*stdConn); ok && std.watched != nil {
		std.watched.discardOnClose.Store(true)
	}
}

// Native returns the driver's transaction. If BEGIN was deferred to the first statement, Native sends it now, because
// the application must not receive a transaction that has not begun.
func (s sessionTx) Native() (any, error) {
	if d, ok := s.t.conn.(*deferredConn); ok {
		if err := d.ensureBegun(); err != nil {
			return nil, err
		}
	}
	return s.t.conn.Native(), nil
}

func (s sessionTx) Exec(ctx context.Context, statement string) error {
	_, err := s.t.conn.Exec(ctx, statement)
	return err
}

// serialize wraps conn, which belongs to t, so that its statements wait for the session's lock. kind tells the session
// whether they may write, in which case another savepoint's rollback must not undo them silently. Without a session,
// serialize returns conn itself.
func (t *tx) serialize(conn Conn, kind ambient.Kind) Conn {
	if t.session() == nil {
		return conn
	}
	return serializedConn{Conn: conn, t: t.realTx(), kind: kind}
}

// serializedConn is a Conn whose statements each wait for the session's lock.
type serializedConn struct {
	Conn
	t    *tx
	kind ambient.Kind
}

// OutboxSchema forwards the method of [qualifyingConn], which the embedded interface would hide. If no tables are
// pinned, it returns the schema that the dialect's names configure, or "".
func (c serializedConn) OutboxSchema() string {
	if pinned, ok := c.Conn.(*qualifyingConn); ok {
		return pinned.OutboxSchema()
	}
	return c.t.work.dialect.Names().Schema
}

// Native takes the session's lock, because it may send a deferred BEGIN.
func (c serializedConn) Native() (native any) {
	c.t.session().WithConnLock(func() { native = c.Conn.Native() })
	return native
}

func (c serializedConn) Exec(ctx context.Context, query string, args ...any) (n int64, err error) {
	err = c.t.scope(ctx).Use(ctx, c.kind, func() (_ ambient.Reader, err error) {
		n, err = c.Conn.Exec(ctx, query, args...)
		return nil, err
	})
	return n, err
}

// Query holds the session's lock only until the query has started. It leaves the rows with the session as an
// [ambient.Reader], so the next statement waits until they are closed.
func (c serializedConn) Query(ctx context.Context, query string, args ...any) (result Rows, err error) {
	err = c.t.scope(ctx).Use(ctx, c.kind, func() (ambient.Reader, error) {
		rows, err := c.Conn.Query(ctx, query, args...)
		if err != nil {
			return nil, err
		}
		r := &blockingRows{Rows: rows, closed: make(chan struct{})}
		result = r
		return r, nil
	})
	return result, err
}

// blockingRows makes the session's next statement wait until the rows are closed. They need not be read into
// memory, as the application's rows are, because a store reads its rows without delay.
type blockingRows struct {
	Rows
	closed   chan struct{} // closed by the first Close, which ends the wait of Yield
	once     sync.Once
	closeErr error // for Close, if Next has closed the rows
}

func (r *blockingRows) Next() bool {
	more := r.Rows.Next()

	// Close after the last row. The caller may run its next statement before a deferred Close, and that statement
	// would wait for these rows.
	if !more {
		r.closeErr = r.Close()
	}
	return more
}

// Close closes the rows once, and lets the session's next statement run. If Next has already closed them, Close returns
// the error of that call, one time only.
func (r *blockingRows) Close() error {
	err := r.closeErr
	r.closeErr = nil
	r.once.Do(func() {
		defer close(r.closed)
		err = r.Rows.Close()
	})
	return err
}

// Yield implements [ambient.Reader]. It waits until the rows are closed. It gives up after ambient.StallTimeout,
// because the goroutine that waits may be the one that has left the rows open.
func (r *blockingRows) Yield(ctx context.Context) error {
	// Check this first, because ctx may already be canceled, and select would then choose at random.
	select {
	case <-r.closed:
		return nil
	default:
	}

	select {
	case <-r.closed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(ambient.StallTimeout):
		return ambient.ErrOpenRows
	}
}
