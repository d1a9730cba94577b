package uow

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A handler runs again after a conflict or an outage, without counting an attempt. It can get the same error codes from
// another database, such as a replica, and an error does not name its connection. This file therefore asks the
// handler's transaction whether it has failed. In doubt, the error counts as that transaction's.

// foreignError is a database error of which the handler's transaction shows no trace. That does not prove that it comes
// from another database.
type foreignError struct{ error }

func (e foreignError) Unwrap() error { return e.error }

// FromAnotherConnection makes the built-in dialects classify the error as [dialect.Other]. It also keeps the dead
// hook from running.
func (foreignError) FromAnotherConnection() {}

// savepointError is an error that has occurred in the transaction of work. The transaction itself no longer shows that,
// because it was rolled back to a savepoint.
type savepointError struct {
	error
	work *UnitOfWork
}

func (e savepointError) Unwrap() error { return e.error }

// markIfForeign returns err, the error of a handler whose transaction ctx still carries. If err resembles a conflict or
// an outage, but has not occurred in that transaction, the class of the result is [dialect.Other].
func (w *UnitOfWork) markIfForeign(ctx context.Context, err error) error {
	t := w.findTx(ctx)
	if t == nil || !w.causesRerun(err) || t.hasFailedWith(ctx, err) {
		return err
	}
	return foreignError{err}
}

// markIfOwn returns err, the error of a savepoint's callback, which has run with ctx. It must be called before the
// rollback to the savepoint, which erases the evidence that markIfForeign needs.
func (t *tx) markIfOwn(ctx context.Context, err error) error {
	inHandler := t.handlerRequest != nil
	if inHandler && t.work.causesRerun(err) && t.hasFailedWith(ctx, err) {
		return savepointError{error: err, work: t.work}
	}
	return err
}

// causesRerun reports whether a handler runs again after an error of this class in its transaction.
func (w *UnitOfWork) causesRerun(err error) bool {
	switch w.Class(err) {
	case dialect.Retryable, dialect.Infrastructure:
		return true
	case dialect.LockTimeout:
		return isMySQL(w.dialect) // elsewhere, a lock timeout is an ordinary failure
	default:
		return false
	}
}

// hasFailedWith reports whether err may have occurred in t. It can send statements.
func (t *tx) hasFailedWith(ctx context.Context, err error) bool {
	if t.isKnownFailure(err) || t.ended.Load() || ctx.Err() != nil {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()

	conn := t.serialize(t.conn, ambient.Read)
	switch t.work.dialect.Name {
	case dialect.Postgres.Name:
		return postgresHasFailed(ctx, conn)
	case dialect.MySQL.Name:
		return mysqlHasFailed(ctx, conn, err)
	case dialect.SQLite.Name:
		return sqliteHasFailed(ctx, conn, err)
	default:
		return true
	}
}

// isKnownFailure reports whether the library has seen err occur in t.
func (t *tx) isKnownFailure(err error) bool {
	var inSavepoint savepointError
	if errors.As(err, &inSavepoint) && inSavepoint.work == t.work {
		return true
	}

	return errors.Is(err, errStaleSnapshot) || txmark.IsUnusable(err) || t.session().HasReturned(err)
}

// postgresHasFailed reports whether the transaction is aborted or lost, as it is after any error in it.
func postgresHasFailed(ctx context.Context, conn Conn) bool {
	// The statement must return no rows, because the application may have left rows open; see rollBackIfAborted.
	_, err := conn.Exec(ctx, "SET LOCAL watermill_inbox.failing TO on")
	return err != nil
}

// mysqlHasFailed reports whether the session's latest error has the number of failure, or the transaction is lost. Most
// errors leave a transaction of MySQL usable.
func mysqlHasFailed(ctx context.Context, conn Conn, failure error) bool {
	var numbers []string
	err := forEachRow(ctx, conn, "SHOW ERRORS", func(row Rows) error {
		var level, number, text string
		err := row.Scan(&level, &number, &text)
		numbers = append(numbers, number)
		return err
	})
	if err != nil || slices.Contains(numbers, strconv.FormatUint(dberror.MySQLNumber(failure), 10)) {
		return true
	}

	// A later statement clears that list. If a deadlock has ended the transaction, a savepoint does not outlast its own
	// statement, so the release fails.
	name := ambient.SavepointName()
	if _, err := conn.Exec(ctx, "SAVEPOINT "+name); err != nil {
		return true
	}
	_, err = conn.Exec(ctx, "RELEASE SAVEPOINT "+name)
	return err != nil
}

// sqliteHasFailed reports whether the transaction is rolled back or cannot write. A transaction that holds the write
// lock is neither busy nor read-only, and an I/O error would have rolled it back.
func sqliteHasFailed(ctx context.Context, conn Conn, failure error) bool {
	// See https://www.sqlite.org/rescode.html
	const (
		generic     = 1
		tableLocked = 6
		full        = 13
	)

	// These errors can fail one statement without leaving a trace.
	if code := introspect.CodeOf(failure).SQLite; code == tableLocked || code == full {
		return true
	}

	// The statement first takes the write lock, and only then fails because a transaction is already open.
	_, err := conn.Exec(ctx, "BEGIN IMMEDIATE")
	isOpenAndWritable := introspect.CodeOf(err).SQLite == generic
	return !isOpenAndWritable
}
