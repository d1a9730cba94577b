package uow

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// Errors returned when a context carries no suitable transaction.
var (
	// ErrNoTransaction is returned when an operation requires a transaction and the context carries
	// none, or only that of another unit of work.
	ErrNoTransaction = errors.New("uow: no unit of work in the context")
	// ErrWrongType is returned by [Tx] when the transaction is not of the requested type, and by
	// [UnitOfWork.Join] when it is not of the driver's type.
	ErrWrongType = errors.New("uow: wrong transaction type")
	// ErrJoined is returned by [AfterCommit] in a transaction entered with [UnitOfWork.Join]. The
	// transaction's owner commits it, so the library cannot tell when the commit happens.
	ErrJoined = errors.New("uow: cannot register an after-commit callback in a joined transaction, because its owner commits it")
	// ErrLostContext is returned for a call that would silently commit outside the transaction of its handler or Do
	// callback. That transaction then fails too. See [UnitOfWork.Do], [TxOr] and [Ambient].
	ErrLostContext = ambient.ErrLostContext
)

// Errors related to the end of a transaction.
var (
	// ErrEnded is returned when code inside a unit of work commits or rolls back the transaction
	// directly. It is also returned when a context is used after its transaction has ended.
	ErrEnded = ambient.ErrEnded
	// ErrOutcomeUnknown is returned when the connection is lost during COMMIT. The transaction may
	// or may not have committed.
	ErrOutcomeUnknown = errors.New("uow: the connection was lost during commit, so the outcome is unknown")
	// ErrRollbackOnly is returned when a rollback to a savepoint fails. The whole transaction is
	// then rolled back.
	ErrRollbackOnly = errors.New("uow: the rollback to a savepoint failed, so the whole transaction is rolled back")
)

// These errors add advice to ErrNoTransaction and ErrEnded.
var (
	errNoTxInContext   = fmt.Errorf("%w; use the context that Do passes to its callback, or the message context in a handler with the unit of work middleware (leased mode has no transaction)", ErrNoTransaction)
	errEndedByCallback = fmt.Errorf("%w: the callback committed or rolled it back directly; return nil to commit or an error to roll back instead", ErrEnded)
	errUsedAfterEnd    = fmt.Errorf("%w, but its context is still in use; pass uow.Detach(ctx) to goroutines and to code that runs after the commit, with context.WithoutCancel if they outlive the handler", ErrEnded)
)

// OpError reports a failure to begin, join, commit or roll back a transaction, as opposed to the
// failure of a statement in it.
type OpError struct {
	// Op is "begin", "join", "commit" or "rollback".
	Op string
	// Err is the driver's error.
	Err error
	// Work is the unit of work that failed. A handler may use several.
	Work *UnitOfWork
}

// Error describes the failure. On PostgreSQL, a failed statement aborts the transaction. If the callback ignores that
// error, only the commit fails, with a text that hides the cause, so Error adds advice for that case.
func (e *OpError) Error() string {
	const transactionAborted = "25P02" // PostgreSQL's SQLSTATE for a statement in an aborted transaction
	text := fmt.Sprintf("uow: %s: %v", e.Op, e.Err)
	if e.Op != "commit" {
		return text
	}

	// lib/pq and pgx report an aborted transaction in the text of the commit's error. The SQLSTATE comes from
	// stdConn.rollBackIfAborted, which tests the transaction before the commit.
	wasAborted := txmark.FailedCommit.MatchString(text) || sqlState(e.Err) == transactionAborted
	if wasAborted {
		text += "; a statement failed but the callback returned nil: " + ambient.ToleratedRemedy
	}
	return text
}

// Unwrap returns the driver's error. If the connection was lost during COMMIT, it also returns
// [ErrOutcomeUnknown].
func (e *OpError) Unwrap() []error {
	if e.Op == "commit" && (dialect.Connection(e.Err) || endsMySQLSession(e.Err)) {
		return []error{e.Err, ErrOutcomeUnknown}
	}
	return []error{e.Err}
}

// endsMySQLSession reports whether err is an error with which a MySQL server or a proxy has ended the session. Like a
// lost connection, it does not tell whether the last statement took effect.
func endsMySQLSession(err error) bool {
	switch dberror.MySQLNumber(err) {
	case 1053, // shutdown in progress
		1927, // connection killed (MariaDB)
		2006, // server gone, as a proxy reports it
		2013, // connection lost during a query, likewise
		3169: // session killed
		return true
	}
	return false
}

// Class returns the category of err, such as [dialect.Retryable], as determined by the dialect.
//
// A network error that the dialect does not recognize is [dialect.Infrastructure] if it occurred
// while this unit of work began, joined or ended a transaction. Otherwise it is [dialect.Other],
// because it may come from a handler's call to another service.
func (w *UnitOfWork) Class(err error) dialect.Class {
	if err == nil {
		return dialect.Other
	}
	if w.Validate() != nil { // nothing was sent to a database
		return dialect.Other
	}
	if errors.Is(err, errStaleSnapshot) {
		return dialect.Retryable
	}

	if class := w.dialect.Classify(err); class != dialect.Other {
		return class
	}

	var op *OpError
	if errors.As(err, &op) && op.Work == w && dialect.Connection(op.Err) {
		return dialect.Infrastructure
	}

	return dialect.Other
}
