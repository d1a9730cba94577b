package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// stdConn is the [Conn] for a database/sql transaction. A joined transaction is one that the application has begun. A
// connection's watch detects that the connection is half open: it accepts data, but never responds.
type stdConn struct {
	tx              *sql.Tx
	native          any                // the value for [Tx]: tx, or the *sqlx.Tx that wraps it
	cancelTxContext context.CancelFunc // cancels the context that was passed to BeginTx
	driver          *introspect.Driver // the driver's deviations, for which the methods compensate
	isPGX           bool               // the driver is pgx, which can interrupt a commit or rollback
	isMySQL         bool               // the library began the transaction on MySQL, so watched is not nil
	watched         *watchedConn       // nil for a joined transaction, and on SQLite except after beginOnPinnedConn
	statements      *statementCache    // nil for a joined transaction, which may belong to another *sql.DB
}

func (c *stdConn) Native() any { return c.native }

// Exec runs a statement, prepared if the cache has it. Otherwise getOrQueue may queue it to be prepared before the next
// transaction.
func (c *stdConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	// When a response is overdue, the watch reads the server's list of sessions, and closes the connection if no
	// session is running the statement. MySQL can hide the application's statements from that list, but it shows the
	// library's. The kind Listed tells the watch that it can rely on the list during this call.
	if c.isMySQL && txmark.IsLibraryStatement(ctx) {
		previous := c.watched.watch.SetKind(halfopen.Listed)
		defer c.watched.watch.SetKind(previous)
	}

	var res sql.Result
	var err error
	if stmt := c.statements.getOrQueue(query, args); stmt != nil {
		res, err = c.tx.StmtContext(ctx, stmt).ExecContext(ctx, args...) //nolint:sqlclosecheck // closed when the transaction ends
		c.statements.evictIfInvalid(query, stmt, err)
	} else {
		res, err = c.tx.ExecContext(ctx, query, args...)
	}
	if err != nil {
		return 0, mapEnded(err)
	}

	// Such a driver can report success without running a statement whose context is canceled.
	if c.driver.SkipsCanceled {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
	}

	return res.RowsAffected()
}

func (c *stdConn) Query(ctx context.Context, query string, args ...any) (Rows, error) {
	if c.isMySQL && txmark.IsLibraryStatement(ctx) { // as in Exec
		previous := c.watched.watch.SetKind(halfopen.Listed)
		defer c.watched.watch.SetKind(previous)
	}

	if stmt := c.statements.getOrQueue(query, args); stmt != nil {
		rows, err := c.tx.StmtContext(ctx, stmt).QueryContext(ctx, args...) //nolint:sqlclosecheck // closed when the transaction ends
		c.statements.evictIfInvalid(query, stmt, err)
		return stdRows(rows, err)
	}

	return stdRows(c.tx.QueryContext(ctx, query, args...))
}

// Commit commits the transaction. Canceling ctx interrupts it only with the pgx driver.
func (c *stdConn) Commit(ctx context.Context) error {
	// Such a driver would report the commit of an aborted transaction as a success.
	if c.driver.HidesAbort {
		if err := c.rollBackIfAborted(ctx); err != nil {
			return err
		}
	}

	err := c.endAndRelease(ctx, c.tx.Commit)

	// The driver has stopped waiting for the response, so the server may have committed. Report a broken connection,
	// which also leaves the outcome unknown.
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w: %w", driver.ErrBadConn, err)
	}

	return mapEnded(mapClosed(err))
}

// Rollback rolls back the transaction. Canceling ctx interrupts it only with the pgx driver.
func (c *stdConn) Rollback(ctx context.Context) error {
	err := c.endAndRelease(ctx, c.tx.Rollback)

	// After a timeout, such a driver closes its connection but leaves the statement running on the server. That
	// statement would keep the transaction's locks, so ask the server to cancel it.
	if c.driver.AbandonsStatement && c.watched != nil && dialect.Connection(err) {
		cancelStatement(ctx, c.watched.native)
	}
	return mapEnded(mapClosed(err))
}

// endAndRelease commits or rolls back by calling send, and returns a watched connection to the pool.
//
// The methods of sql.Tx take no context, but the pgx driver aborts them when the context passed to BeginTx is canceled.
// With pgx, endAndRelease therefore cancels that context if ctx is canceled. If possible, the connection's watch
// observes ctx. The watch starts only after a second, so a short transaction saves the cost of context.AfterFunc.
func (c *stdConn) endAndRelease(ctx context.Context, send func() error) error {
	defer c.cancelTxContext()

	// Closing c.watched returns it to the pool, which only one caller may do. mustClose is false if the library holds
	// no connection, as for a joined transaction, or if the transaction has already ended.
	mustClose := c.watched.takeCloseDuty()
	if c.isPGX {
		// The watch reacts only after its first second, so a context that is already canceled cannot be left to it.
		if mustClose && ctx.Err() == nil {
			c.watched.watch.OnCancel(ctx, c.cancelTxContext)
		} else {
			stop := context.AfterFunc(ctx, c.cancelTxContext)
			defer stop()
		}
	}

	if !mustClose {
		return send()
	}

	// This driver leaves the transaction open if send fails, so roll it back before the connection returns to the pool.
	if c.driver.KeepsFailedCommit {
		return c.watched.endTxAndClose(c.withRollbackOnFailure(send))
	}

	return c.watched.endTxAndClose(send)
}

// mapClosed wraps pgx's error "conn closed" in driver.ErrBadConn, which other drivers return in that situation: an
// earlier statement has lost the connection. Only its text identifies pgx's error.
func mapClosed(err error) error {
	if err != nil && strings.HasSuffix(err.Error(), "conn closed") {
		return fmt.Errorf("%w: %w", driver.ErrBadConn, err)
	}
	return err
}

// mapEnded wraps database/sql's error for a finished transaction in [ErrEnded].
func mapEnded(err error) error {
	if errors.Is(err, sql.ErrTxDone) {
		return fmt.Errorf("%w: %w", ErrEnded, err)
	}
	return err
}
