package pgxuow

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// joinedTx is a transaction that the caller owns and ends. The library rolls it back only if a
// rollback to a savepoint fails.
//
// ownTx embeds it for the statements and the translation of errors, which are the same for both.
type joinedTx struct{ tx pgx.Tx }

func (j joinedTx) Native() any { return j.tx }

func (j joinedTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	tag, err := j.tx.Exec(ctx, query, args...)
	return tag.RowsAffected(), j.explainError(err)
}

func (j joinedTx) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	r, err := j.tx.Query(ctx, query, args...)
	if err != nil {
		return nil, j.explainError(err)
	}
	return rows{Rows: r}, nil
}

// explainError adds advice to pgx's errors for unclosed rows ("conn busy") and for prepared statements
// that a pooler has mixed up. It wraps the error for a closed transaction in uow.ErrEnded.
func (j joinedTx) explainError(err error) error {
	if err == nil {
		return nil
	}

	// Match the text, because pgx does not export its "conn busy" error. Asking the connection
	// whether it is busy would be unsafe: the subscriber that owns the transaction may be using it
	// concurrently.
	if strings.HasSuffix(err.Error(), "conn busy") {
		return fmt.Errorf("%w: %w", errOpenRows, err)
	}

	return mapEnded(addPoolerRemedy(err))
}

// Commit and Rollback report a failure that the server did not send as a broken connection, and a transaction that has
// already ended as [uow.ErrEnded].
func (j joinedTx) Commit(ctx context.Context) error   { return mapEnded(asBadConn(j.tx.Commit(ctx))) }
func (j joinedTx) Rollback(ctx context.Context) error { return mapEnded(asBadConn(j.tx.Rollback(ctx))) }

// ownTx is a transaction that a unit of work began. It holds the pooled connection until Commit or
// Rollback, so it can read the connection's status even if the handler has ended the transaction.
type ownTx struct {
	joinedTx
	pooled *watchedConn    // nil after release
	watch  *halfopen.Watch // closes the connection if it is half open: it accepts statements but never responds
}

// Exec runs a statement of the library. The application's statements bypass it, and use the pgx.Tx directly.
//
// When a response is overdue, the watch reads the server's list of sessions. The kind Listed tells the watch that a
// running statement appears in that list, so its absence shows that the connection is half open.
func (o *ownTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	previous := o.watch.SetKind(halfopen.Listed)
	defer o.watch.SetKind(previous)

	return o.joinedTx.Exec(ctx, query, args...)
}

// Query runs a query of the library, and sets the watch's kind for the same reason as Exec.
func (o *ownTx) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	previous := o.watch.SetKind(halfopen.Listed)
	defer o.watch.SetKind(previous)

	return o.joinedTx.Query(ctx, query, args...)
}

// errOpenRows reports a bug in the handler, so it must not be classified as a connection failure.
var errOpenRows = txmark.Unusable(errors.New("pgxuow: the handler left rows or batch results open; close them before the handler returns"))

// Commit commits and releases the connection. It fails with errOpenRows if the handler has left rows open.
func (o *ownTx) Commit(ctx context.Context) error {
	return o.endAndRelease(ctx, o.sendCommit, errOpenRows)
}

// sendCommit sends COMMIT. By default, pgx closes the connection if ctx is canceled, and sets up a watcher for every
// call to do so. sendCommit saves that cost: it hides the cancellation from pgx, and has the existing watch close the
// connection instead.
//
// pgx retains the context of its last call. Both paths therefore pass ctx through lastCallCtx, a link that the
// connection's release cuts, so that an idle connection retains no message.
func (o *ownTx) sendCommit(ctx context.Context) error {
	// pgx must see the cancellation itself in two cases. If ctx is already canceled, the watch would react too late,
	// because it is inactive during its first second. If the application has configured pgx to do something other than
	// close the connection on a cancellation, the watch cannot do that in pgx's place.
	if ctx.Err() != nil || !closesOnCancel(o.tx.Conn()) {
		return o.joinedTx.Commit(o.pooled.lastCallCtx.To(ctx))
	}
	o.watch.CloseOnCancel(ctx)
	return o.joinedTx.Commit(o.pooled.lastCallCtx.WithoutCancel(ctx))
}

// Rollback succeeds even if the handler left rows open. pgx then closes the connection, which also
// rolls back the transaction.
func (o *ownTx) Rollback(ctx context.Context) error { return o.endAndRelease(ctx, o.sendRollback, nil) }

// sendRollback sends ROLLBACK. It passes ctx through lastCallCtx for the same reason as sendCommit.
func (o *ownTx) sendRollback(ctx context.Context) error {
	return o.joinedTx.Rollback(o.pooled.lastCallCtx.To(ctx))
}

// endAndRelease commits or rolls back by calling send, and releases the connection. It skips send in two
// cases:
//
//   - The handler has already ended the transaction, perhaps with raw SQL. It returns
//     [uow.ErrEnded], whereas pgx would report a second COMMIT as a success.
//   - The handler left rows open, so no statement can be sent. It returns the argument openRowsErr, which is
//     an error for a commit and nil for a rollback.
func (o *ownTx) endAndRelease(ctx context.Context, send func(context.Context) error, openRowsErr error) error {
	if o.pooled == nil {
		return uow.ErrEnded
	}

	defer func() { // the pool closes the connection if it is not reusable
		o.pooled.Release()
		o.pooled = nil
	}()

	pgConn := o.tx.Conn().PgConn()
	endedByHandler := pgConn.TxStatus() == txStatusIdle && !pgConn.IsClosed()
	if !endedByHandler && !pgConn.IsBusy() {
		// The kind is set for the same reason as in Exec. It is not restored, because this is the last statement.
		o.watch.SetKind(halfopen.Listed)
		return o.watch.Explain(send(ctx))
	}

	// Close the pgx.Tx, so that a handler that kept it cannot use the connection after its release. The error is
	// irrelevant: either the transaction has already ended, or pgx closes the busy connection, which rolls back.
	_ = o.tx.Rollback(ctx)

	if endedByHandler {
		return uow.ErrEnded
	}
	return openRowsErr
}

// txStatusIdle is the status of a connection outside a transaction. See ReadyForQuery in
// https://www.postgresql.org/docs/current/protocol-message-formats.html
const txStatusIdle = 'I'

// mapEnded wraps pgx's error for a finished transaction in [uow.ErrEnded], by which package uow recognizes it.
func mapEnded(err error) error {
	if errors.Is(err, pgx.ErrTxClosed) {
		return fmt.Errorf("%w: %w", uow.ErrEnded, err)
	}
	return err
}

// addPoolerRemedy adds a remedy to errors caused by a pooler that mixes up prepared statements.
func addPoolerRemedy(err error) error {
	const (
		statementExists  = "42P05"
		statementUnknown = "26000"
	)

	var pgErr *pgconn.PgError
	if errors.As(err, &pgErr) && (pgErr.Code == statementExists || pgErr.Code == statementUnknown) {
		return fmt.Errorf("%w; behind a pooler such as PgBouncer in transaction mode, set default_query_exec_mode=exec in the connection string", err)
	}
	return err
}

// rows adapts pgx.Rows to uow.Rows. Close also closes the pgx batch, if any.
type rows struct {
	pgx.Rows
	batch pgx.BatchResults // set by BeginQuery, whose batch occupies the connection until it is closed
}

// Scan sets [sqlrows.Text] values directly, because pgx would plan their conversion for every query.
func (r rows) Scan(dest ...any) error {
	fields := r.FieldDescriptions()
	values := r.RawValues()

	// Leave a mismatch to pgx, which reports it.
	if len(dest) != len(fields) || len(dest) != len(values) {
		return r.Rows.Scan(dest...)
	}

	for i, d := range dest {
		// Any other destination or column type makes pgx scan the whole row, including the columns already set.
		text, ok := d.(*sqlrows.Text)
		if !ok || fields[i].DataTypeOID != pgtype.TextOID {
			return r.Rows.Scan(dest...)
		}
		text.Set(values[i])
	}

	return nil
}

// Close closes the rows and returns any error that occurs while pgx discards the unread rows. It
// returns nil if Err already reported an error.
func (r rows) Close() error {
	alreadyReported := r.Err() != nil

	r.Rows.Close()
	rowsErr := r.Err()

	var batchErr error
	if r.batch != nil {
		batchErr = r.batch.Close()
	}

	if alreadyReported {
		return nil
	}
	if rowsErr != nil {
		return rowsErr
	}
	return batchErr
}
