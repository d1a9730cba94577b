package mysqluow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// ErrRolledBack is returned by statements and by Commit after the server has rolled back the
// transaction, for example because of a deadlock. The returned error also wraps the server's error.
var ErrRolledBack error = rolledBack{}

type rolledBack struct{}

func (rolledBack) Error() string {
	return "mysqluow: the server has rolled back this transaction; retry in a new transaction"
}

// TransactionAborted marks the error for [dialect.Aborted].
func (rolledBack) TransactionAborted() {}

// conn wraps a driver connection and rejects further statements in a transaction that the server
// has rolled back.
type conn struct {
	fullConn
	pool        *connector
	session     session
	generation  uint64 // the pool's generation when the connection was opened
	timeoutEnds bool   // a lock timeout rolls back the whole transaction, not only the statement

	transaction transactionState
	used        bool  // the transaction has run a statement
	lost        error // set when the server has rolled back the transaction
	reading     int   // number of open result sets
	moved       bool  // the application may have changed the isolation level
	retired     bool  // the pool must discard the connection
}

// transactionState tells whether a connection has an open transaction, and who owns it.
type transactionState int

const (
	noTransaction         transactionState = iota
	plainTransaction                       // begun by the application, which may end it with a statement
	unitOfWorkTransaction                  // begun or joined by a unit of work
)

// fullConn lists the interfaces that the driver's connection must implement.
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

// Error numbers after which the server has rolled back the whole transaction. See
// https://dev.mysql.com/doc/refman/8.4/en/innodb-error-handling.html
const (
	deadlock      = 1213
	recordChanged = 1020 // MariaDB, with innodb_snapshot_isolation
	lockTableFull = 1206
	duringCommit  = 1180 // Group Replication returns it for any statement after a conflict
	conflict      = 3101 // Group Replication
	lockTimeout   = 1205 // with innodb_rollback_on_timeout
)

// see records whether a statement's error means that the transaction was rolled back or that the
// server no longer accepts writes. It returns err unchanged.
func (c *conn) see(err error) error {
	if err == nil {
		return nil
	}

	code := introspect.CodeOf(err)
	c.noteFailover(code.MySQL, err)

	if c.transaction == noTransaction || c.lost != nil {
		return err
	}

	// An error whose number cannot be read may be a deadlock.
	unreadable := code.MySQL == 0 && code.Unreadable != nil
	if unreadable || c.rollsBack(code.MySQL) {
		c.lost = fmt.Errorf("%w: %w", ErrRolledBack, err)
	}

	return err
}

// rollsBack reports whether the server rolls back the whole transaction after an error with the given number.
func (c *conn) rollsBack(number uint64) bool {
	switch number {
	case deadlock, recordChanged, lockTableFull, duringCommit, conflict:
		return true
	case lockTimeout:
		return c.timeoutEnds
	default:
		return leftCluster(number)
	}
}

func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.Isolation == driver.IsolationLevel(sql.LevelReadCommitted) && !c.moved {
		// The session already has this level, and setting it again costs a round trip.
		opts.Isolation = driver.IsolationLevel(sql.LevelDefault)
	}

	inner, err := c.fullConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, c.see(err)
	}

	c.transaction = plainTransaction
	if txmark.IsSet(ctx) {
		c.transaction = unitOfWorkTransaction
	}
	c.lost = nil
	c.used = false

	return tx{Tx: inner, c: c}, nil
}

type tx struct {
	driver.Tx
	c *conn
}

func (t tx) Commit() error {
	t.c.killIfAbandoned()

	if lost := t.c.end(); lost != nil {
		rollbackErr := t.c.see(t.Tx.Rollback())
		return errors.Join(lost, rollbackErr)
	}

	return t.c.see(t.Tx.Commit())
}

func (t tx) Rollback() error {
	t.c.killIfAbandoned()
	_ = t.c.end()
	return t.c.see(t.Tx.Rollback())
}

// endTransaction resets the state of the transaction. It returns an error if the server has rolled it back.
func (c *conn) end() (lost error) {
	lost = c.lost
	c.transaction = noTransaction
	c.lost = nil
	return lost
}

// errReading reports that the caller left a result set open. The driver would misreport this as a
// broken connection.
var errReading = txmark.Unusable(errors.New("mysqluow: cannot run a statement while the rows of another query are open; read them into a slice and close them first"))

// ready returns an error if query must not be sent, for example because the server has rolled back
// the transaction. It also records whether query changes the isolation level, or shows that a unit
// of work has joined the transaction.
func (c *conn) ready(query string) error {
	if c.lost != nil {
		return c.lost
	}
	if c.reading > 0 {
		return errReading
	}

	words := mysqlserver.FirstWords(query)
	if maySetIsolation(words) {
		c.moved = true
	}

	// A savepoint named uow_N shows that a unit of work has joined this transaction. From now on,
	// reject statements that would end the transaction. FirstWords stops at the digits.
	if c.transaction != noTransaction && words[0] == "SAVEPOINT" && words[1] == "UOW_" {
		c.transaction = unitOfWorkTransaction
		c.used = true
	}

	if c.transaction == unitOfWorkTransaction {
		return mysqlserver.Refuse(words, query)
	}

	return nil
}

// maySetIsolation reports whether a statement that begins with words can change the isolation level, as
// SET SESSION TRANSACTION and SET transaction_isolation do.
func maySetIsolation(words [4]string) bool {
	if words[0] != "SET" {
		return false
	}

	return slices.ContainsFunc(words[1:], func(word string) bool {
		return word == "TRANSACTION" || strings.HasSuffix(word, "ISOLATION")
	})
}

// restart runs a statement that commits implicitly, such as CREATE TABLE. It then starts a new
// transaction, because the server ends the old one even if the statement fails. It is called only
// before the transaction has run any other statement, so nothing is committed early.
func (c *conn) restart(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.fullConn.ExecContext(ctx, query, args)

	_, startErr := c.fullConn.ExecContext(context.WithoutCancel(ctx), `START TRANSACTION`, nil)
	if startErr != nil {
		// The session would autocommit any further statement.
		c.lost = fmt.Errorf("%w: %w", ErrRolledBack, startErr)
		err = errors.Join(err, c.lost)
	}

	return result, c.see(err)
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	err := c.ready(query)
	if errors.Is(err, mysqlserver.ErrCommits) && !c.used {
		return c.restart(ctx, query, args)
	}
	if err != nil {
		return nil, err
	}

	args, err = c.pool.interpolation.arguments(ctx, args)
	if err != nil {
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

	args, err := c.pool.interpolation.arguments(ctx, args)
	if err != nil {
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

	return stmt{Stmt: prepared, c: c, query: query}, nil
}
