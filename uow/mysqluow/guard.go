package mysqluow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/txmark"
)

// ErrRolledBack is returned by everything that a transaction does after the server has rolled it back. It comes with the
// server's error.
var ErrRolledBack error = rolledBack{}

type rolledBack struct{}

func (rolledBack) Error() string {
	return "mysqluow: the server has rolled this transaction back; begin a new one"
}

// TransactionAborted is for [dialect.Aborted].
func (rolledBack) TransactionAborted() {}

// conn is a connection on which a transaction ends when the server has ended it.
type conn struct {
	fullConn
	timeoutEnds bool // a transaction, and not only its statement

	open     bool  // a transaction
	unit     bool  // it is a unit of work
	used     bool  // with something in it
	lost     error // why it is none any more, for the server
	reading  int   // results that are open
	moved    bool  // somebody may have set another isolation level
	readOnly bool  // the server has become a replica, so that the pool must not keep the connection
}

// fullConn is what the driver's connection can do.
type fullConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.SessionResetter
	driver.Validator
	driver.NamedValueChecker
}

// Errors with which the server rolls the whole transaction back:
// https://dev.mysql.com/doc/refman/8.4/en/innodb-error-handling.html
const (
	deadlock      = 1213
	recordChanged = 1020 // MariaDB, with innodb_snapshot_isolation
	lockTableFull = 1206
	lockTimeout   = 1205 // with innodb_rollback_on_timeout
)

// IsValid is asked when the connection goes back to the pool.
func (c *conn) IsValid() bool { return !c.readOnly && c.fullConn.IsValid() }

// see looks at the error of a statement.
func (c *conn) see(err error) error {
	if err == nil {
		return nil
	}
	number := dialect.MySQLNumber(err)
	c.readOnly = c.readOnly || dialect.ReadOnlyServer(err)
	if !c.open || c.lost != nil {
		return err
	}
	switch number {
	case lockTimeout:
		if !c.timeoutEnds {
			return err
		}
	case deadlock, recordChanged, lockTableFull:
	default:
		return err
	}
	c.lost = fmt.Errorf("%w: %w", ErrRolledBack, err)
	return err
}

func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.Isolation == driver.IsolationLevel(sql.LevelReadCommitted) && !c.moved {
		opts.Isolation = driver.IsolationLevel(sql.LevelDefault) // it is that, and asking for it costs a round trip
	}
	inner, err := c.fullConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}
	c.open, c.lost, c.unit, c.used = true, nil, txmark.IsSet(ctx), false
	return tx{inner, c}, nil
}

type tx struct {
	driver.Tx
	c *conn
}

func (t tx) Commit() error {
	lost := t.c.end()
	if lost != nil {
		return errors.Join(lost, t.Tx.Rollback())
	}
	return t.Tx.Commit()
}

func (t tx) Rollback() error {
	_ = t.c.end()
	return t.Tx.Rollback()
}

func (c *conn) end() (lost error) {
	lost = c.lost
	c.open, c.lost, c.unit = false, nil, false
	return lost
}

// errReading is a fault of the caller. The driver would report a broken connection.
var errReading = errors.New("mysqluow: the rows of another statement are open, and this database sends nothing else until they are closed; read them into a slice first")

// ready says why a statement must not be sent.
func (c *conn) ready(query string) error {
	switch {
	case c.lost != nil:
		return c.lost
	case c.reading > 0:
		return errReading
	}
	words := firstWords(query)
	c.moved = c.moved || words[0] == "SET" && slices.ContainsFunc(words[1:], func(word string) bool { return strings.HasSuffix(word, "ISOLATION") || word == "TRANSACTION" })
	if c.open && words[0] == "SAVEPOINT" && words[1] == "UOW_" { // a unit of work joins somebody's transaction
		c.unit, c.used = true, true
	}
	if c.unit {
		return refuse(words, query)
	}
	return nil
}

// restart runs a statement that commits at once, in a unit of work that has nothing to commit yet: one that makes a table, say. What comes
// next is in a transaction again; the server has ended the one before although the statement may have failed.
func (c *conn) restart(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.fullConn.ExecContext(ctx, query, args)
	if _, again := c.fullConn.ExecContext(context.WithoutCancel(ctx), `START TRANSACTION`, nil); again != nil {
		c.lost = fmt.Errorf("%w: %w", ErrRolledBack, again)
		err = errors.Join(err, c.lost)
	}
	return result, c.see(err)
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if err := c.ready(query); errors.Is(err, errCommits) && !c.used {
		return c.restart(ctx, query, args)
	} else if err != nil {
		return nil, err
	}
	c.used = true
	result, err := c.fullConn.ExecContext(ctx, query, args)
	return result, c.see(err)
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.ready(query); err != nil {
		return nil, err
	}
	c.used = true
	return c.rows(c.fullConn.QueryContext(ctx, query, args))
}

func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if err := c.ready(query); err != nil {
		return nil, err
	}
	c.used = true
	prepared, err := c.fullConn.PrepareContext(ctx, query)
	if err != nil {
		return nil, c.see(err)
	}
	return stmt{prepared, c, query}, nil
}
