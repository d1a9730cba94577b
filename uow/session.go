package uow

import (
	"cmp"
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// This file connects a transaction to the session in which [Ambient] and the stores take turns. Only the
// transactions on a pool with an ambient database have one. A turn is the exclusive use of the transaction's
// connection, which goroutines would otherwise use concurrently.

func (w *UnitOfWork) hasAmbient() bool { return w.gate != nil && w.gate.Ambient.Load() }

// root returns the real transaction. That is t, unless t is one handler's use of a shared transaction; see [Lend].
func (t *tx) root() *tx { return cmp.Or(t.shared, t) }

// session returns the session of t, or nil.
func (t *tx) session() *ambient.Session { return t.root().ambientSession.Load() }

// startSession returns the session of t, and creates it if necessary. A transaction that began before the
// call of Ambient has none yet.
func (t *tx) startSession() *ambient.Session {
	if t.session() == nil {
		t.root().ambientSession.CompareAndSwap(nil, ambient.NewSession())
	}
	return t.session()
}

// scope returns the part of t to which a call with ctx belongs. t must have a session.
func (t *tx) scope(ctx context.Context) ambient.Scope {
	return ambient.Scope{Session: t.session(), Tx: sessionTx{t}, Savepoint: carriedBy(ctx).savepointOf(t)}
}

// native returns the driver's transaction for [Tx]. The session cannot see its statements, so it assumes
// that a write follows.
func (t *tx) native(ctx context.Context) (native any, err error) {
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
	if s.t.done.Load() {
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

// Callbacks is called when a savepoint begins. Its rollback takes two steps. The returned function removes the hooks
// that were added since, during the turn. Its result runs them after the turn, because a hook may use the database.
func (s sessionTx) Callbacks() func() func() {
	mark := s.t.hookCount()
	return func() func() {
		due := s.t.takeHooks(mark)
		return func() { runHooks(due, notCommitted) }
	}
}

// Discard has the connection closed when the transaction ends. A *sql.Conn of the ambient database may have left a
// session lock or setting on it, which must not reach the pool's next user.
func (s sessionTx) Discard() {
	if std, ok := s.t.conn.(*stdConn); ok && std.watched != nil {
		std.watched.discardOnClose.Store(true)
	}
}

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

// inTurn wraps conn, which belongs to t, so that its statements wait for their turn in the session. kind tells the
// session whether they may write, in which case another savepoint's rollback must not undo them silently. Without a
// session, inTurn returns conn itself.
func (t *tx) inTurn(conn Conn, kind ambient.Kind) Conn {
	if t.session() == nil {
		return conn
	}
	return turnConn{Conn: conn, t: t.root(), kind: kind}
}

// turnConn is a Conn whose statements each wait for a turn in the session.
type turnConn struct {
	Conn
	t    *tx
	kind ambient.Kind
}

// OutboxSchema forwards the method of [qualifyingConn], which the embedded interface would hide.
func (c turnConn) OutboxSchema() string {
	if l, ok := c.Conn.(*qualifyingConn); ok {
		return l.OutboxSchema()
	}
	return c.t.work.dialect.Names().Schema
}

// Native takes a turn, because it may send a deferred BEGIN.
func (c turnConn) Native() (native any) {
	c.t.session().Exclusive(func() { native = c.Conn.Native() })
	return native
}

func (c turnConn) Exec(ctx context.Context, query string, args ...any) (n int64, err error) {
	err = c.t.scope(ctx).Use(ctx, c.kind, func() (_ ambient.Reader, err error) {
		n, err = c.Conn.Exec(ctx, query, args...)
		return nil, err
	})
	return n, err
}

func (c turnConn) Query(ctx context.Context, query string, args ...any) (result Rows, err error) {
	err = c.t.scope(ctx).Use(ctx, c.kind, func() (ambient.Reader, error) {
		rows, err := c.Conn.Query(ctx, query, args...)
		if err != nil {
			return nil, err
		}
		r := &turnRows{Rows: rows, closed: make(chan struct{})}
		result = r
		return r, nil
	})
	return result, err
}

// turnRows makes the session's next statement wait until the rows are closed. They need not be read into
// memory, as the application's rows are, because a store reads its rows without delay.
type turnRows struct {
	Rows
	closed chan struct{}
	once   sync.Once
	err    error // for Close, if Next has closed the rows
}

func (r *turnRows) Next() bool {
	more := r.Rows.Next()
	if !more { // the caller may run its next statement before a deferred Close
		r.err = r.Close()
	}
	return more
}

func (r *turnRows) Close() error {
	err := r.err
	r.err = nil
	r.once.Do(func() {
		defer close(r.closed)
		err = r.Rows.Close()
	})
	return err
}

// Yield implements [ambient.Reader]. It waits until the rows are closed.
func (r *turnRows) Yield(ctx context.Context) error {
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
