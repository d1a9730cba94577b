package uow

import (
	"context"
	"database/sql"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// This file connects a transaction to the session in which [Ambient] and the stores take turns. Only the
// transactions on a pool with an ambient database have one.

func (w *UnitOfWork) hasAmbient() bool { return w.gate != nil && w.gate.Ambient.Load() }

// session returns the session of t, or nil.
func (t *tx) session() *ambient.Session {
	if t.whole != nil {
		t = t.whole
	}
	return t.turns.Load()
}

// startSession returns the session of t. A transaction that began before the call of Ambient has none yet.
func (t *tx) startSession() *ambient.Session {
	if t.whole != nil {
		t = t.whole
	}
	if t.turns.Load() == nil {
		t.turns.CompareAndSwap(nil, ambient.NewSession())
	}
	return t.turns.Load()
}

// scope returns the part of t to which a call with ctx belongs. t must have a session.
func (t *tx) scope(ctx context.Context) ambient.Scope {
	scope := ambient.Scope{Session: t.session(), Tx: sessionTx{t}}
	for c := carriedBy(ctx); c != nil; c = c.outer {
		if c.tx == t {
			scope.Savepoint = c.savepoint
			break
		}
	}
	return scope
}

// sessionTx implements [ambient.Transaction].
type sessionTx struct{ t *tx }

func (s sessionTx) Ended() error {
	if s.t.done.Load() {
		return errKept
	}
	return nil
}

func (s sessionTx) Joined() bool { return s.t.joined }

func (s sessionTx) CheckIsolation(ctx context.Context, asked sql.IsolationLevel) error {
	return s.t.checkIsolation(ctx, asked)
}

func (s sessionTx) Callbacks() (drop func()) {
	mark := s.t.mark()
	return func() { s.t.end(mark, false) }
}

func (s sessionTx) Native() (any, error) {
	if d, ok := s.t.conn.(*deferredConn); ok {
		if err := d.open(); err != nil {
			return nil, err
		}
	}
	return s.t.conn.Native(), nil
}

func (s sessionTx) Exec(ctx context.Context, statement string) error {
	_, err := s.t.conn.Exec(ctx, statement)
	return err
}

// inTurn returns conn, which belongs to t, so that its statements wait for their turn in the session.
func (t *tx) inTurn(conn Conn, kind ambient.Kind) Conn {
	if t.session() == nil {
		return conn
	}
	return turnConn{conn, t, kind}
}

type turnConn struct {
	Conn
	t    *tx
	kind ambient.Kind
}

// OutboxSchema forwards the method of [located].
func (c turnConn) OutboxSchema() string {
	if l, ok := c.Conn.(located); ok {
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

// turnRows makes the next statement wait. A store reads its rows without delay.
type turnRows struct {
	Rows
	closed chan struct{}
	once   sync.Once
	err    error // of Close
}

func (r *turnRows) Next() bool {
	more := r.Rows.Next()
	if !more { // the caller may run its next statement before a deferred Close
		_ = r.Close()
	}
	return more
}

func (r *turnRows) Close() error {
	r.once.Do(func() {
		defer close(r.closed)
		r.err = r.Rows.Close()
	})
	return r.err
}

// Yield implements [ambient.Reader].
func (r *turnRows) Yield(ctx context.Context) error {
	select {
	case <-r.closed:
	case <-ctx.Done():
	}
	select {
	case <-r.closed:
		return nil
	default:
		return context.Cause(ctx)
	}
}
