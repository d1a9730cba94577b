package pgxuow

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file runs the calls of an ambient [DB] in the transaction of a unit of work. Goroutines share that transaction's
// connection, so each statement waits for the lock of the [ambient.Session]. A call whose result still occupies the
// connection afterward leaves an [ambient.Reader], which the next statement asks to free the connection.

// scopeExecutor runs statements in the transaction of a unit of work. If its scope is a savepoint from Begin, it
// is also the pgx.Tx of that savepoint.
type scopeExecutor struct{ scope ambient.Scope }

// runExclusively takes the session's lock, and calls fn with the transaction. fn returns a Reader if its result still
// occupies the connection, and otherwise nil.
//
// statement tells the session what fn does. The session records writes, so that the rollback of another goroutine's
// savepoint cannot undo them silently. It rejects a statement such as COMMIT, and then fails the unit of work.
func (s scopeExecutor) runExclusively(
	ctx context.Context,
	statement ambient.Statement,
	fn func(pgx.Tx) (ambient.Reader, error),
) error {
	err := s.scope.Run(ctx, statement, func(native any) (ambient.Reader, error) {
		return fn(native.(pgx.Tx))
	})
	return mapTxDone(err)
}

// The values of the argument returnsRows of [ambient.Classify].
const (
	returnsRows  = true
	discardsRows = false
)

// mapTxDone translates the session's error for an ended savepoint into the error that pgx's callers expect.
func mapTxDone(err error) error {
	if errors.Is(err, sql.ErrTxDone) {
		return pgx.ErrTxClosed
	}
	return err
}

func (s scopeExecutor) Exec(ctx context.Context, sql string, args ...any) (tag pgconn.CommandTag, err error) {
	err = s.runExclusively(ctx, ambient.Classify(sql, discardsRows), func(tx pgx.Tx) (_ ambient.Reader, err error) {
		tag, err = tx.Exec(ctx, sql, args...)
		return nil, err
	})
	return tag, err
}

// Query returns rows that occupy the connection. If another statement needs the connection, they read their remaining
// rows into memory. After an error, Query still returns rows that report the error, as pgx does.
func (s scopeExecutor) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	r := &yieldingRows{scope: s.scope}
	err := s.runExclusively(ctx, ambient.Classify(sql, returnsRows), func(tx pgx.Tx) (_ ambient.Reader, err error) {
		r.Rows, err = tx.Query(ctx, sql, args...)
		if err != nil {
			return nil, err
		}

		r.conn = tx.Conn()
		return r, nil
	})
	if err != nil {
		return failedRows{err}, err
	}

	return r, nil
}

func (s scopeExecutor) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	rows, _ := s.Query(ctx, sql, args...) // Scan returns the error
	return firstRow{rows}
}

func (s scopeExecutor) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	// The session accepts one classified statement per call, so the batch counts as its statement with the highest
	// Kind. The Kinds are ordered: a read, a write, the savepoint commands, and then BEGIN or COMMIT.
	batch := ambient.Statement{Kind: ambient.Read}
	for _, queued := range b.QueuedQueries {
		if statement := ambient.Classify(queued.SQL, returnsRows); statement.Kind > batch.Kind {
			batch = statement
		}
	}

	results := &busyBatch{scope: s.scope}
	err := s.runExclusively(ctx, batch, func(tx pgx.Tx) (ambient.Reader, error) {
		results.BatchResults = tx.SendBatch(ctx, b)
		return &results.busy, nil
	})
	if err != nil {
		return failedBatch{err}
	}

	return results
}

// CopyFrom holds the session's lock only to mark the connection as busy, and copies after unlocking.
//
// The reason is that source may query the database. If CopyFrom held the lock, that query would wait for the lock while
// the copy waits for source, and neither would finish. The query fails with errBusy instead.
func (s scopeExecutor) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	var native pgx.Tx
	copying := new(busyReader)
	defer copying.finished.Store(true)

	err := s.runExclusively(ctx, ambient.Statement{Kind: ambient.Write}, func(tx pgx.Tx) (ambient.Reader, error) {
		native = tx
		return copying, nil
	})
	if err != nil {
		return 0, err
	}

	n, err := native.CopyFrom(ctx, table, columns, source)

	// The copy ran outside s.runExclusively, so the session has not seen its error. A deadlock must fail the unit of
	// work.
	return n, s.scope.RecordError(err)
}

// Prepare counts as a read, because the rollback of a savepoint does not remove a prepared statement.
func (s scopeExecutor) Prepare(ctx context.Context, name, sql string) (prepared *pgconn.StatementDescription, err error) {
	err = s.runExclusively(ctx, ambient.Statement{Kind: ambient.Read}, func(tx pgx.Tx) (_ ambient.Reader, err error) {
		prepared, err = tx.Prepare(ctx, name, sql)
		return nil, err
	})
	return prepared, err
}

func (s scopeExecutor) Begin(ctx context.Context) (pgx.Tx, error) {
	return s.beginSavepoint(ctx, ambient.SavepointOptions{})
}

// beginSavepoint creates a savepoint, and returns it as a pgx.Tx whose statements also wait for the session's lock.
func (s scopeExecutor) beginSavepoint(ctx context.Context, opts ambient.SavepointOptions) (pgx.Tx, error) {
	inner, err := s.scope.Begin(ctx, opts)
	if err != nil {
		return nil, mapTxDone(err)
	}

	// fallbackTx needs the driver's transaction, and Native may be called only under the session's lock. Native fails
	// only if it cannot send a deferred BEGIN, and creating the savepoint has already sent that BEGIN.
	var native any
	inner.Session.WithConnLock(func() { native, _ = inner.Tx.Native() })

	return nestedTx{scopeExecutor: scopeExecutor{inner}, fallbackTx: fallbackTx{native.(pgx.Tx)}}, nil
}

// Commit releases the savepoint. If that fails, it rolls back to the savepoint, so that the enclosing transaction stays
// usable. Commit and Rollback are reachable only through nestedTx, whose scope always has a savepoint.
func (s scopeExecutor) Commit(ctx context.Context) error {
	err := s.scope.Savepoint.Release(ctx)
	if err == nil {
		return nil
	}

	// If the rollback fails too, the session records that and keeps the unit of work from committing.
	_ = s.Rollback(ctx)

	// A statement in the savepoint has failed earlier, so the server has rejected RELEASE. Return the error that pgx
	// returns for the commit of an aborted transaction.
	var serverErr *pgconn.PgError
	if errors.As(err, &serverErr) && serverErr.Code == inFailedTransaction {
		return pgx.ErrTxCommitRollback
	}

	return mapTxDone(err)
}

// inFailedTransaction is the SQLSTATE of a statement in a transaction that an earlier error has aborted.
const inFailedTransaction = "25P02"

func (s scopeExecutor) Rollback(ctx context.Context) error {
	return mapTxDone(s.scope.Savepoint.Rollback(ctx))
}

// nestedTx is the result of Begin in a unit of work. The methods that scopeExecutor lacks, such as Conn,
// come from the enclosing transaction.
type nestedTx struct {
	scopeExecutor
	fallbackTx
}

// fallbackTx embeds a pgx.Tx one level deeper, so that its methods yield to those of a sibling field
// instead of being ambiguous.
type fallbackTx struct{ pgx.Tx }

// busyReader is the [ambient.Reader] for a batch or copy, which cannot free the connection early. Other statements fail
// until finished is set.
type busyReader struct{ finished atomic.Bool }

// errBusy rejects a statement during a batch or copy. Unusable marks it as the result of an earlier call on the
// transaction, so that the stages can tell it from an ordinary error of the handler.
var errBusy = txmark.Unusable(ambient.ErrBusy)

// Yield is the session's request to free the connection. It fails until the batch or copy has finished.
func (b *busyReader) Yield(context.Context) error {
	if !b.finished.Load() {
		return errBusy
	}
	return nil
}

// busyBatch is the result of SendBatch. It occupies the connection until it is closed.
type busyBatch struct {
	pgx.BatchResults
	scope ambient.Scope
	busy  busyReader
}

// Close frees the connection for other statements. It also reports the batch's error to the session, which must fail
// the unit of work after a deadlock or serialization failure.
func (b *busyBatch) Close() error {
	defer b.busy.finished.Store(true)
	return b.scope.RecordError(b.BatchResults.Close())
}

// failedBatch is the result of a batch that was not sent.
type failedBatch struct{ err error }

func (f failedBatch) Exec() (pgconn.CommandTag, error) { return pgconn.CommandTag{}, f.err }
func (f failedBatch) Query() (pgx.Rows, error)         { return failedRows(f), f.err }
func (f failedBatch) QueryRow() pgx.Row                { return failedRows(f) }
func (f failedBatch) Close() error                     { return f.err }
func (failedBatch) Tx() pgx.Tx                         { return nil }
