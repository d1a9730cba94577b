package uow

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// beginOnPool starts the transaction. If the driver can send BEGIN with the first statement, beginOnPool only
// acquires a connection, which it stores in t.deferred. Either way, a failure to get a connection is reported here,
// before Do calls its function.
func (t *ownTx) beginOnPool(ctx context.Context) (Conn, error) {
	opts := t.txOptions()
	p, ok := t.work.beginner.(Pipeliner)
	if !ok {
		return t.work.beginner.Begin(ctx, opts)
	}

	reserved, err := p.Reserve(ctx, opts)
	if err != nil {
		return nil, err
	}

	t.deferred = deferredConn{tx: &t.tx, ctx: ctx, reserved: reserved}
	return &t.deferred, nil
}

// txOptions returns the isolation level and the access mode to pass to the driver.
func (t *ownTx) txOptions() sql.TxOptions {
	opts := sql.TxOptions{Isolation: t.level, ReadOnly: t.options.readOnly}
	if t.level < sql.LevelSerializable && t.work.dialect.Name == dialect.SQLite.Name {
		opts.Isolation = sql.LevelDefault // SQLite is always serializable, and a driver may reject a weaker level
	}
	return opts
}

// deferredConn is a transaction that sends BEGIN on first use. If that use is Query, as for the
// inbox's deduplication insert, BEGIN and the query are sent together. Exec and Native send BEGIN
// separately, so a handler never receives a driver transaction that has not begun.
type deferredConn struct {
	tx       *tx
	ctx      context.Context // Do's context, for a BEGIN that is sent separately; see ensureBegun
	reserved Reserved        // the pooled connection on which BEGIN will be sent
	conn     Conn            // nil until first use; unopenedConn if the transaction never began
}

// Query sends a pending BEGIN in the same round trip as the query. One round trip has one context, so both use ctx, and
// the query's deadline also applies to BEGIN. If only the query fails, the transaction has still begun, so Query stores
// it for the rollback.
func (d *deferredConn) Query(ctx context.Context, query string, args ...any) (Rows, error) {
	if d.conn != nil {
		return d.conn.Query(ctx, query, args...)
	}

	conn, rows, err := d.reserved.BeginQuery(ctx, query, args...)
	if conn == nil { // BEGIN itself failed, and the driver has released the connection
		return nil, d.recordFailedBegin(ctx, err)
	}

	d.conn = conn
	return rows, err
}

func (d *deferredConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	if err := d.ensureBegun(); err != nil {
		return 0, err
	}
	return d.conn.Exec(ctx, query, args...)
}

// Native sends BEGIN if necessary, and returns the driver's transaction. It returns nil if BEGIN has failed; Do then
// returns that error.
func (d *deferredConn) Native() any {
	if d.ensureBegun() != nil {
		return nil
	}
	return d.conn.Native()
}

// ensureBegun sends BEGIN unless it has already been attempted. It also returns an error if an earlier BEGIN has
// failed, or if the connection was released without one.
//
// It uses d.ctx, so that a statement's shorter deadline does not cancel this separate BEGIN.
func (d *deferredConn) ensureBegun() error {
	if d.conn == nil {
		conn, err := d.reserved.Begin(d.ctx)
		if err != nil {
			return d.recordFailedBegin(d.ctx, err)
		}
		d.conn = conn
	}

	if none, ok := d.conn.(unopenedConn); ok {
		return none.err
	}

	return nil
}

// recordFailedBegin stores the error of a failed BEGIN in d.conn, so that every later use returns it, and in the
// transaction's brokenErr, so that Do returns it. Otherwise a callback that ignores the error would appear to have
// committed.
func (d *deferredConn) recordFailedBegin(ctx context.Context, err error) error {
	err = d.tx.work.beginError(ctx, err)
	d.conn = unopenedConn{err}
	d.tx.brokenErr = err
	return err
}

// Commit commits the transaction. If BEGIN was never sent, it only releases the connection.
func (d *deferredConn) Commit(ctx context.Context) error {
	if d.releaseIfUnused() {
		return nil
	}
	return d.conn.Commit(ctx)
}

// Rollback rolls back the transaction. If BEGIN was never sent, it only releases the connection.
func (d *deferredConn) Rollback(ctx context.Context) error {
	if d.releaseIfUnused() {
		return nil
	}
	return d.conn.Rollback(ctx)
}

// releaseIfUnused releases the connection if BEGIN was never attempted, and reports whether it did.
func (d *deferredConn) releaseIfUnused() bool {
	if d.conn != nil {
		return false
	}
	d.reserved.Release()
	d.conn = unopenedConn{ErrEnded}
	return true
}

// unopenedConn is the Conn of a transaction that failed to begin, or that ended before BEGIN was sent.
type unopenedConn struct{ err error }

func (n unopenedConn) Exec(context.Context, string, ...any) (int64, error) { return 0, n.err }
func (n unopenedConn) Query(context.Context, string, ...any) (Rows, error) { return nil, n.err }
func (n unopenedConn) Native() any                                         { return nil }
func (n unopenedConn) Commit(context.Context) error                        { return n.err }

func (n unopenedConn) Rollback(context.Context) error {
	if errors.Is(n.err, ErrEnded) {
		return n.err
	}
	return nil // BEGIN failed, so there is nothing to roll back
}
