package mysqluow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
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

// TransactionAborted marks the error for [dberror.Aborted].
func (rolledBackError) TransactionAborted() {}

// conn wraps a driver connection and rejects further statements in a transaction that the server
// has rolled back.
type conn struct {
	driverConn
	connector              *connector
	session                serverSession
	generation             uint64 // connector.generation at opening; a failover advances that, which retires the connection
	lockTimeoutRollsBackTx bool   // a lock timeout rolls back the whole transaction, not only the statement

	transaction      transactionState
	hasRunStatement  bool  // set by each statement, so that a unit of work rejects later DDL
	rolledBackErr    error // set when the server has rolled back the transaction
	openResults      int   // number of open result sets
	isolationChanged bool  // the session may no longer be at READ COMMITTED, so BeginTx sets that level
	retired          bool  // the pool must discard the connection
}

// transactionState tells whether a connection has an open transaction, and who owns it.
type transactionState int

const (
	noTransaction         transactionState = iota
	plainTransaction                       // begun by the application, which may end it with a statement
	unitOfWorkTransaction                  // begun or joined by a unit of work
)

// driverConn lists the interfaces that the driver's connection must implement.
type driverConn interface {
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
	deadlock            = 1213
	recordChanged       = 1020 // MariaDB, with innodb_snapshot_isolation
	lockTableFull       = 1206
	failedDuringCommit  = 1180 // Group Replication returns it for any statement after a conflict
	replicationConflict = 3101 // Group Replication
	lockTimeout         = 1205 // with innodb_rollback_on_timeout
)

// recordError returns a statement's error unchanged. If the error means that the server has rolled back the
// transaction, it sets c.rolledBackErr, which fails the later statements and the commit. If the server no longer
// accepts writes, it keeps the pool from reusing the connection.
func (c *conn) recordError(err error) error {
	if err == nil {
		return nil
	}

	code := introspect.CodeOf(err)
	c.retireAfterFailover(code.MySQL, err)

	if c.transaction == noTransaction || c.rolledBackErr != nil {
		return err
	}

	// The number is read from the driver's error by reflection, which fails if the driver has changed that type. Such
	// an error may be a deadlock, so it counts as a rollback.
	unreadable := code.MySQL == 0 && code.Unreadable != nil
	if unreadable || c.errorRollsBackTx(code.MySQL) {
		c.rolledBackErr = fmt.Errorf("%w: %w", ErrRolledBack, err)
	}

	return err
}

// errorRollsBackTx reports whether the server rolls back the whole transaction after an error with the given number.
func (c *conn) errorRollsBackTx(number uint64) bool {
	switch number {
	case deadlock, recordChanged, lockTableFull, failedDuringCommit, replicationConflict:
		return true
	case lockTimeout:
		return c.lockTimeoutRollsBackTx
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

	inner, err := c.driverConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, c.recordError(err)
	}

	c.transaction = plainTransaction
	if txmark.IsUnitOfWork(ctx) {
		c.transaction = unitOfWorkTransaction
	}
	c.rolledBackErr = nil
	c.hasRunStatement = false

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
	// If a canceled statement has closed the socket, the commit will fail, but the server still holds the transaction's
	// locks. killIfAbandoned then kills the session. That call comes first, because it reads the state that
	// resetTransactionState resets.
	t.c.killIfAbandoned()

	if rolledBackErr := t.c.resetTransactionState(); rolledBackErr != nil {
		rollbackErr := t.c.recordError(t.Tx.Rollback())
		return errors.Join(rolledBackErr, rollbackErr)
	}

	return t.c.recordError(t.Tx.Commit())
}

// Rollback rolls back. Like Commit, it first kills the session if a canceled statement has left locks on the server.
func (t tx) Rollback() error {
	t.c.killIfAbandoned()
	_ = t.c.resetTransactionState() // an earlier rollback by the server is no failure for a caller that wants one
	return t.c.recordError(t.Tx.Rollback())
}

// resetTransactionState resets the state of the transaction. It returns an error if the server has rolled it back.
func (c *conn) resetTransactionState() (rolledBackErr error) {
	rolledBackErr = c.rolledBackErr
	c.transaction = noTransaction
	c.rolledBackErr = nil
	return rolledBackErr
}

// errOpenRows reports that the caller left a result set open. The driver would misreport this as a
// broken connection.
var errOpenRows = txmark.Unusable(errors.New("mysqluow: cannot run a statement while the rows of another query are open; read them into a slice and close them first"))

// beforeStatement returns an error if query must not be sent, for example because the server has rolled back
// the transaction. It also records whether query changes the isolation level, or shows that a unit
// of work has joined the transaction.
func (c *conn) beforeStatement(query string) error {
	if c.rolledBackErr != nil {
		return c.rolledBackErr
	}
	if c.openResults > 0 {
		return errOpenRows
	}

	words := mysqlserver.FirstWords(query)
	if maySetIsolation(words) {
		c.isolationChanged = true
	}

	// uow.Join runs a unit of work in the application's transaction, and begins with a savepoint named uow_N. From
	// then on, reject statements that would end the transaction. FirstWords returns upper case, and stops at the
	// digits. Setting hasRunStatement rejects DDL too, whose implicit commit would drop the savepoint.
	unitOfWorkJoins := c.transaction != noTransaction && words[0] == "SAVEPOINT" && words[1] == "UOW_"
	if unitOfWorkJoins {
		c.transaction = unitOfWorkTransaction
		c.hasRunStatement = true
	}

	if c.transaction == unitOfWorkTransaction {
		return mysqlserver.RejectInUnitOfWork(words, query)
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

// execAndBeginAgain runs a statement that commits implicitly, such as CREATE TABLE. It then starts a new
// transaction, because the server ends the old one even if the statement fails. It is called only
// before the transaction has run any other statement, so nothing is committed early.
func (c *conn) execAndBeginAgain(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.driverConn.ExecContext(ctx, query, args)

	_, startErr := c.driverConn.ExecContext(context.WithoutCancel(ctx), `START TRANSACTION`, nil)
	if startErr != nil {
		// The session would autocommit any further statement.
		c.rolledBackErr = fmt.Errorf("%w: %w", ErrRolledBack, startErr)
		err = errors.Join(err, c.rolledBackErr)
	}

	return result, c.recordError(err)
}

// ExecContext runs a statement if beforeStatement allows it, and records a rollback or failover that its error reveals.
// It returns driver.ErrSkip if the driver must not interpolate the arguments into the query text, and database/sql then
// prepares the statement.
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	err := c.beforeStatement(query)

	// ErrCommits rejects DDL in a unit of work. DDL is still allowed before any other statement, because its implicit
	// commit then has nothing to commit.
	if errors.Is(err, mysqlserver.ErrCommits) && !c.hasRunStatement {
		return c.execAndBeginAgain(ctx, query, args)
	}
	if err != nil {
		return nil, err
	}

	args, err = c.connector.interpolation.arguments(ctx, args)
	if err != nil {
		return nil, err
	}

	c.hasRunStatement = true
	result, err := c.driverConn.ExecContext(ctx, query, args)
	return result, c.recordError(err)
}

// QueryContext is like ExecContext, but makes no exception for DDL. Other statements fail until its rows are closed.
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.beforeStatement(query); err != nil {
		return nil, err
	}

	args, err := c.connector.interpolation.arguments(ctx, args)
	if err != nil {
		return nil, err
	}

	c.hasRunStatement = true
	return c.wrapRows(c.driverConn.QueryContext(ctx, query, args))
}

// PrepareContext prepares a statement if beforeStatement allows it. Each execution of the result repeats that check.
func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if err := c.beforeStatement(query); err != nil {
		return nil, err
	}

	c.hasRunStatement = true
	prepared, err := c.driverConn.PrepareContext(ctx, query)
	if err != nil {
		return nil, c.recordError(err)
	}

	return stmt{Stmt: prepared, c: c, query: query}, nil
}
