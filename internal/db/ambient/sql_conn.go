package ambient

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// querier is a *sql.Conn or a *sql.Tx.
type querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

// virtualConn is a connection of the ambient *sql.DB. It passes each call to the transaction of a unit of
// work, or to a real connection of the pool. database/sql does not use it concurrently.
//
// A checkout lasts until the connection returns to the ambient *sql.DB. From the first statement of a checkout, the
// connection stays in one database session: that of a unit of work, or that of a real connection. A *sql.Conn needs
// this for its settings and locks.
type virtualConn struct {
	connector *connector
	checkout
	tx             *sql.Tx        // set while a transaction is open outside a unit of work
	savepointScope Scope          // set while a transaction is open inside a unit of work
	txObserver     *Observer      // in a dry run, logs how tx would differ in a unit of work; otherwise nil
	boundStmts     []*virtualStmt // hold a real statement that must be closed with the transaction or checkout
}

// inTransaction reports whether a transaction that was begun on c is open: a real one, or a savepoint in a unit of
// work. The transaction of the unit of work itself does not count.
func (c *virtualConn) inTransaction() bool { return c.tx != nil || c.savepointScope.Session != nil }

// runInScope calls fn with the first of these that exists: the transaction of scope's unit of work, the real
// transaction of c, or a real connection. fn returns the rows that it leaves open, if any. Only a unit of work uses
// those rows and the argument statement, because only there do several callers share a connection.
func (c *virtualConn) runInScope(
	ctx context.Context,
	scope Scope,
	statement Statement,
	fn func(querier) (Reader, error),
) error {
	if scope.Session != nil {
		return c.runInUnit(ctx, scope, statement, fn)
	}

	if c.tx != nil {
		_, err := fn(c.tx)
		return err
	}

	return c.withPinnedConn(ctx, func() error {
		_, err := fn(c.pinned)
		return err
	})
}

// runInUnit calls fn with the transaction of a unit of work.
func (c *virtualConn) runInUnit(ctx context.Context, scope Scope, statement Statement, fn func(querier) (Reader, error)) error {
	err := scope.Run(ctx, statement, func(native any) (Reader, error) {
		switch tx := native.(type) {
		case *sql.Tx:
			return fn(tx)
		case *sqlx.Tx:
			return fn(tx.Tx)
		}
		return nil, fmt.Errorf("uow: Ambient cannot use a transaction of type %T", native)
	})
	if err == nil {
		return nil
	}

	// A second statement in one checkout shows that the caller holds a *sql.Conn. If the transaction was already
	// broken, this statement never ran. It may have been meant to free a session lock or reset a setting, so the real
	// connection must not be reused.
	if c.hasSecondStatement && (dberror.Aborted(err) || txmark.IsUnusable(err)) {
		c.markForDiscard()
	}
	return err
}

// withPinnedConn checks out a real connection into c.pinned, unless c already has one, and calls fn. If fn
// returns driver.ErrBadConn, it also ends the checkout and discards the real pool's stale connections.
func (c *virtualConn) withPinnedConn(ctx context.Context, fn func() error) (err error) {
	if c.pinned == nil {
		if err := c.takeSlot(ctx); err != nil {
			return err
		}

		c.pinned, err = c.connector.pool.Conn(ctx)
		if err != nil {
			return err
		}
	}

	err = fn()
	if errors.Is(err, driver.ErrBadConn) {
		// After a restart of the server, all idle connections of the real pool are stale. On ErrBadConn, database/sql
		// retries the call a few times, the last time on a new connection. Here that is a new virtual connection, which
		// would take another stale one from the real pool, so the call would fail. The stale connections are therefore
		// removed before the retry, beginning with the real connection that c holds.
		c.endCheckout()

		// Each failed ping discards one stale connection. The first success shows that the pool works again.
		for range c.connector.pool.Stats().Idle {
			if c.connector.pool.PingContext(ctx) == nil {
				break
			}
		}
	}

	return err
}

// ExecContext runs a statement where route directs it. In a dry run, scope.Observer sees the statement and its error,
// and logs what would differ in a unit of work. Otherwise the Observer is nil, and Result only returns the error.
func (c *virtualConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (result driver.Result, err error) {
	scope, err := c.route(ctx)
	if err != nil {
		return nil, err
	}

	scope.Observer.Statement(query, discardsRows)
	err = c.runInScope(ctx, scope, Classify(query, discardsRows), func(q querier) (_ Reader, err error) {
		result, err = q.ExecContext(ctx, query, toSQLArgs(args)...)
		return nil, err
	})
	return result, scope.Observer.Result(err)
}

// QueryContext is like ExecContext. It wraps the rows, so that the next statement of a unit of work can make them free
// the connection.
func (c *virtualConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (result driver.Rows, err error) {
	scope, err := c.route(ctx)
	if err != nil {
		return nil, err
	}

	scope.Observer.Statement(query, returnsRows)

	err = c.runInScope(ctx, scope, Classify(query, returnsRows), func(q querier) (Reader, error) {
		source, err := q.QueryContext(ctx, query, toSQLArgs(args)...)
		if err != nil {
			return nil, err
		}
		r := newRows(source, scope)
		result = r
		return r, nil
	})
	return result, scope.Observer.Result(err)
}

// CheckNamedValue accepts every argument, because the real driver converts it.
func (*virtualConn) CheckNamedValue(*driver.NamedValue) error { return nil }

// toSQLArgs converts a driver's arguments back into those of database/sql, for the call on the real pool.
func toSQLArgs(named []driver.NamedValue) []any {
	args := make([]any, len(named))
	for i, arg := range named {
		args[i] = arg.Value
		if arg.Name != "" {
			args[i] = sql.Named(arg.Name, arg.Value)
		}
	}
	return args
}

// Ping checks the connection on which a statement would run. Ping writes nothing, so it ignores the error with which
// Find would reject a statement's context. If earlier statements have bound c to a database session, Ping checks that
// session.
func (c *virtualConn) Ping(ctx context.Context) error {
	scope, _ := c.connector.router.Find(ctx)
	if c.wouldChangeConnection(scope) {
		scope = c.firstScope
	}
	if scope.Session != nil {
		return scope.Use(ctx, Read, func() (Reader, error) { return nil, scope.Tx.Exec(ctx, "SELECT 1") })
	}
	return c.withPinnedConn(ctx, func() error { return c.pinned.PingContext(ctx) })
}

func (c *virtualConn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// BeginTx begins a real transaction outside a unit of work, and creates a savepoint inside one.
func (c *virtualConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	scope, err := c.route(ctx)
	if err != nil {
		return nil, err
	}

	level := sql.IsolationLevel(opts.Isolation)
	if scope.Session == nil {
		err = c.withPinnedConn(ctx, func() (err error) {
			c.tx, err = c.pinned.BeginTx(ctx, &sql.TxOptions{Isolation: level, ReadOnly: opts.ReadOnly})
			return err
		})
	} else {
		// A savepoint has the isolation level of its transaction, so a request for a stricter level cannot be met.
		if err := scope.Tx.CheckIsolation(ctx, level); err != nil {
			return nil, err
		}
		c.savepointScope, err = scope.Begin(ctx, SavepointOptions{Until: ctx, ReadOnly: opts.ReadOnly})
	}
	if err != nil {
		return nil, err
	}

	// The observer is nil except in a dry run, and its methods accept a nil receiver.
	c.txObserver = scope.Observer
	c.txObserver.Begin(level)
	return virtualTx{c}, nil
}

// virtualTx ends the transaction that is open on a virtualConn.
type virtualTx struct{ c *virtualConn }

// detach closes the transaction's prepared statements, and detaches the transaction from its connection. It returns
// either a real transaction or a savepoint, for the caller to commit or roll back.
func (t virtualTx) detach() (*sql.Tx, *Savepoint) {
	t.c.closeBoundStmts()
	tx := t.c.tx
	sp := t.c.savepointScope.Savepoint
	t.c.tx = nil
	t.c.savepointScope = Scope{}
	t.c.txObserver = nil
	return tx, sp
}

// Commit commits a real transaction, or releases a savepoint. database/sql calls no Rollback after a failed Commit, so
// Commit itself rolls back a savepoint that it cannot release.
func (t virtualTx) Commit() error {
	t.c.txObserver.Commit()
	tx, sp := t.detach()
	if tx != nil {
		return tx.Commit()
	}

	// sp.Until is the context of BeginTx, which database/sql has just checked. A cancellation during RELEASE
	// would make the driver close the connection, and so fail the whole unit of work.
	err := sp.Release(context.WithoutCancel(sp.Until))
	if err != nil {
		_ = sp.Rollback(sp.Until) // a failure is recorded in the session, and prevents the commit
	}

	return err
}

func (t virtualTx) Rollback() error {
	tx, sp := t.detach()
	if tx != nil {
		return tx.Rollback()
	}
	return sp.Rollback(sp.Until)
}
