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

// After a deadlock, MySQL rolls back the whole transaction and returns to autocommit mode. If a handler ignored that
// error, its later writes would commit without the inbox row, and a retry would repeat them. This file prevents that,
// and also rejects the statements that would commit a unit of work early.

// ErrRolledBack is returned by statements and by Commit after the server has rolled back the
// transaction, for example because of a deadlock. The returned error also wraps the server's error.
var ErrRolledBack error = rolledBackError{}

// rolledBackError is the type of [ErrRolledBack].
type rolledBackError struct{}

func (rolledBackError) Error() string {
	return "mysqluow: the server has rolled back this transaction; retry in a new transaction"
}

// TransactionAborted marks the error for [dialect.Aborted].
func (rolledBackError) TransactionAborted() {}

// conn wraps a driver connection and rejects further statements in a transaction that the server
// has rolled back.
type conn struct {
	fullConn
	pool             *connector
	session          session
	generation       uint64 // the pool's generation when the connection was opened
	timeoutRollsBack bool   // a lock timeout rolls back the whole transaction, not only the statement

	transaction      transactionState
	ranStatement     bool  // the transaction has run a statement
	rolledBackErr    error // set when the server has rolled back the transaction
	openResults      int   // number of open result sets
	isolationChanged bool  // the application may have changed the isolation level
	retired          bool  // the pool must discard the connection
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

// noteError records whether a statement's error means that the transaction was rolled back or that the
// server no longer accepts writes. It returns err unchanged.
func (c *conn) noteError(err error) error {
	if err == nil {
		return nil
	}

	code := introspect.CodeOf(err)
	c.noteFailover(code.MySQL, err)

	if c.transaction == noTransaction || c.rolledBackErr != nil {
		return err
	}

	// The number is read from the driver's error by reflection, which fails if the driver has changed that type. Such
	// an error may be a deadlock, so it counts as a rollback.
	unreadable := code.MySQL == 0 && code.Unreadable != nil
	if unreadable || c.rollsBack(code.MySQL) {
		c.rolledBackErr = fmt.Errorf("%w: %w", ErrRolledBack, err)
	}

	return err
}

// rollsBack reports whether the server rolls back the whole transaction after an error with the given number.
func (c *conn) rollsBack(number uint64) bool {
	switch number {
	case deadlock, recordChanged, lockTableFull, duringCommit, conflict:
		return true
	case lockTimeout:
		return c.timeoutRollsBack
	default:
		return leftCluster(number)
	}
}

// BeginTx begins a transaction, and records whether it belongs to a unit of work. Package uow marks the context of
// those. Other transactions, such as a migration tool's, may run statements that commit implicitly.
func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.Isolation == driver.IsolationLevel(sql.LevelReadCommitted) && !c.isolationChanged {
		// setUp has given the session this level, and setting it again costs a round trip.
		opts.Isolation = driver.IsolationLevel(sql.LevelDefault)
	}

	inner, err := c.fullConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, c.noteError(err)
	}

	c.transaction = plainTransaction
	if txmark.IsSet(ctx) {
		c.transaction = unitOfWorkTransaction
	}
	c.rolledBackErr = nil
	c.ranStatement = false

	return tx{Tx: inner, c: c}, nil
}

// tx wraps a driver transaction, so that its commit fails after the server has rolled it back.
type tx struct {
	driver.Tx
	c *conn
}

// Commit commits, unless the server has already rolled back the transaction. It then rolls back in the driver too, and
// returns [ErrRolledBack]. A COMMIT would succeed in that case, and hide that the writes are lost.
func (t tx) Commit() error {
	// If a canceled statement has closed the socket, the commit will fail, but the server still holds the
	// transaction's locks. The kill comes first, because it reads the state that endTransaction resets.
	t.c.killIfAbandoned()

	if rolledBackErr := t.c.endTransaction(); rolledBackErr != nil {
		rollbackErr := t.c.noteError(t.Tx.Rollback())
		return errors.Join(rolledBackErr, rollbackErr)
	}

	return t.c.noteError(t.Tx.Commit())
}

func (t tx) Rollback() error {
	t.c.killIfAbandoned()
	_ = t.c.endTransaction() // an earlier rollback by the server is no failure for a caller that wants one
	return t.c.noteError(t.Tx.Rollback())
}

// endTransaction resets the state of the transaction. It returns an error if the server has rolled it back.
func (c *conn) endTransaction() (rolledBackErr error) {
	rolledBackErr = c.rolledBackErr
	c.transaction = noTransaction
	c.rolledBackErr = nil
	return rolledBackErr
}

// errReading reports that the caller left a result set open. The driver would misreport this as a
// broken connection.
var errReading = txmark.Unusable(errors.New("mysqluow: cannot run a statement while the rows of another query are open; read them into a slice and close them first"))

// admit returns an error if query must not be sent, for example because the server has rolled back
// the transaction. It also records whether query changes the isolation level, or shows that a unit
// of work has joined the transaction.
func (c *conn) admit(query string) error {
	if c.rolledBackErr != nil {
		return c.rolledBackErr
	}
	if c.openResults > 0 {
		return errReading
	}

	words := mysqlserver.FirstWords(query)
	if maySetIsolation(words) {
		c.isolationChanged = true
	}

	// uow.Join runs a unit of work in the application's transaction, and begins with a savepoint named uow_N. From
	// then on, reject statements that would end the transaction. FirstWords returns upper case, and stops at the
	// digits. Setting ranStatement rejects DDL too, whose implicit commit would drop the savepoint.
	if c.transaction != noTransaction && words[0] == "SAVEPOINT" && words[1] == "UOW_" {
		c.transaction = unitOfWorkTransaction
		c.ranStatement = true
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

// execAndRestart runs a statement that commits implicitly, such as CREATE TABLE. It then starts a new
// transaction, because the server ends the old one even if the statement fails. It is called only
// before the transaction has run any other statement, so nothing is committed early.
func (c *conn) execAndRestart(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.fullConn.ExecContext(ctx, query, args)

	_, startErr := c.fullConn.ExecContext(context.WithoutCancel(ctx), `START TRANSACTION`, nil)
	if startErr != nil {
		// The session would autocommit any further statement.
		c.rolledBackErr = fmt.Errorf("%w: %w", ErrRolledBack, startErr)
		err = errors.Join(err, c.rolledBackErr)
	}

	return result, c.noteError(err)
}

// ExecContext runs a statement if admit allows it, and records a rollback or failover that its error reveals. It
// returns driver.ErrSkip if the arguments must not be interpolated, and database/sql then prepares the statement.
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	err := c.admit(query)

	// DDL is allowed as the first statement, because its implicit commit then has nothing to commit.
	if errors.Is(err, mysqlserver.ErrCommits) && !c.ranStatement {
		return c.execAndRestart(ctx, query, args)
	}
	if err != nil {
		return nil, err
	}

	args, err = c.pool.interpolation.arguments(ctx, args)
	if err != nil {
		return nil, err
	}

	c.ranStatement = true
	result, err := c.fullConn.ExecContext(ctx, query, args)
	return result, c.noteError(err)
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.admit(query); err != nil {
		return nil, err
	}

	args, err := c.pool.interpolation.arguments(ctx, args)
	if err != nil {
		return nil, err
	}

	c.ranStatement = true
	return c.wrapRows(c.fullConn.QueryContext(ctx, query, args))
}

func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if err := c.admit(query); err != nil {
		return nil, err
	}

	c.ranStatement = true
	prepared, err := c.fullConn.PrepareContext(ctx, query)
	if err != nil {
		return nil, c.noteError(err)
	}

	return stmt{Stmt: prepared, c: c, query: query}, nil
}
