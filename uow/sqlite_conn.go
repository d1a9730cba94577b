package uow

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// Some failures make SQLite roll back the whole transaction, such as an interrupted write or RAISE(ROLLBACK) in a
// trigger. database/sql does not notice that, so each further statement would commit separately, without the inbox row.
// See https://www.sqlite.org/lang_transaction.html#response_to_errors_within_a_transaction

// sqliteRolledBackError is returned by the statements and the commit of a transaction that SQLite has rolled back.
type sqliteRolledBackError struct{}

func (sqliteRolledBackError) Error() string {
	return "uow: SQLite has rolled back the whole transaction, as it does if a write times out or raises ROLLBACK; " +
		"return the error of that write, because not even a nested Do can tolerate it"
}

// TransactionAborted marks the error for [dberror.Aborted].
func (sqliteRolledBackError) TransactionAborted() {}

// sqliteConn is the [Conn] for a database/sql transaction on SQLite. It rejects further statements after SQLite has
// rolled back.
type sqliteConn struct {
	*stdConn
	state    *rollbackState
	hasHooks bool // the driver's hooks update state; otherwise each statement first tests the transaction
}

// newSQLiteConn wraps conn. poolTx is conn's transaction, or the one for which it stands; see [ambient.PoolTx].
func newSQLiteConn(conn *stdConn, poolTx *sql.Tx) *sqliteConn {
	if state := watchForRollback(poolTx); state != nil {
		return &sqliteConn{stdConn: conn, state: state, hasHooks: true}
	}
	return &sqliteConn{stdConn: conn, state: new(rollbackState)}
}

// adoptSQLiteConn is like newSQLiteConn for a transaction that the application has begun, and that SQLite may have
// rolled back before the hooks were watching it.
func adoptSQLiteConn(conn *stdConn) Conn {
	poolTx := ambient.PoolTx(conn.tx)
	if poolTx == nil { // the enclosing unit of work watches the real transaction, and would reject BEGIN
		return conn
	}

	c := newSQLiteConn(conn, poolTx)
	c.detectRollback(context.Background())

	// End the *sql.Tx too, so that its owner cannot commit the writes that follow.
	if c.state.rolledBack.Load() {
		_ = c.tx.Rollback()
	}
	return c
}

// detectRollback tests whether the transaction is still open, by sending BEGIN, which SQLite rejects inside a
// transaction. If BEGIN succeeds, the new transaction collects any further writes until Commit or Rollback discards
// them.
func (c *sqliteConn) detectRollback(ctx context.Context) {
	// A canceled ctx would fail the statement too, and is therefore ignored.
	if _, err := c.tx.ExecContext(context.WithoutCancel(ctx), "BEGIN"); err == nil {
		c.state.rolledBack.Store(true)
	}
}

// failIfRolledBack returns an error if SQLite has rolled the transaction back.
func (c *sqliteConn) failIfRolledBack(ctx context.Context) error {
	if !c.hasHooks {
		c.detectRollback(ctx)
	}

	if c.state.rolledBack.Load() {
		return sqliteRolledBackError{}
	}
	return nil
}

func (c *sqliteConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	if err := c.failIfRolledBack(ctx); err != nil {
		return 0, err
	}
	return c.stdConn.Exec(ctx, query, args...)
}

func (c *sqliteConn) Query(ctx context.Context, query string, args ...any) (Rows, error) {
	if err := c.failIfRolledBack(ctx); err != nil {
		return nil, err
	}
	return c.stdConn.Query(ctx, query, args...)
}

// Commit commits, unless SQLite has rolled back. A later BEGIN or SAVEPOINT may have opened another transaction, which
// holds only a part of the writes.
func (c *sqliteConn) Commit(ctx context.Context) error {
	rolledBackErr := c.failIfRolledBack(ctx)
	if rolledBackErr == nil {
		return c.stdConn.Commit(ctx)
	}

	// The rollback returns the connection to the pool. It fails if no other transaction was opened.
	if err := c.stdConn.Rollback(ctx); errors.Is(err, ErrEnded) {
		return err
	}
	return rolledBackErr
}

// Rollback rolls back. It returns an error if the commit hook has rejected a write, because the driver reports that
// only as a failed constraint.
func (c *sqliteConn) Rollback(ctx context.Context) error {
	err := c.stdConn.Rollback(ctx)

	switch {
	case errors.Is(err, ErrEnded), !c.state.rolledBack.Load():
		return err
	case c.state.wasIgnored.Load():
		return sqliteRolledBackError{}
	default:
		return nil // ROLLBACK can fail only because nothing was left to undo
	}
}
