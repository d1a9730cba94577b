package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// This file implements uow.DryRun. Every call runs on the pool as it would without [Ambient]. The wrappers
// only show each statement and its result to an [ambient.Observer], which logs what would differ in a unit of work.

// observedExecutor passes the calls of a dry run to the pool, or to a transaction of the pool.
type observedExecutor struct {
	target executor // the pool or the transaction that runs the calls

	// observerFor returns the observer of one call. In a transaction, each call gets a new one, with its own context
	// and call site.
	observerFor func(context.Context) *ambient.Observer
}

// observeStatement shows sql to the observer of the call, which may log a warning. It returns that observer, whose
// method Result must then see the call's error. Result returns that error unchanged.
func (o observedExecutor) observeStatement(ctx context.Context, sql string, returnsRows bool) *ambient.Observer {
	call := o.observerFor(ctx)
	call.Statement(sql, returnsRows)
	return call
}

func (o observedExecutor) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	call := o.observeStatement(ctx, sql, discardsRows)
	tag, err := o.target.Exec(ctx, sql, args...)
	return tag, call.Result(err)
}

func (o observedExecutor) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	call := o.observeStatement(ctx, sql, returnsRows)
	rows, err := o.target.Query(ctx, sql, args...)
	return observedRows{Rows: rows, observer: call}, call.Result(err)
}

func (o observedExecutor) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	call := o.observeStatement(ctx, sql, returnsRows)
	return observedRow{row: o.target.QueryRow(ctx, sql, args...), observer: call}
}

func (o observedExecutor) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	call := o.observerFor(ctx)
	for _, queued := range b.QueuedQueries {
		call.Statement(queued.SQL, returnsRows)
	}

	// In a unit of work, the batch would occupy the only connection until its results are closed. The observer warns
	// about any statement that runs before end is called.
	end := call.BeginTransfer()
	return observedBatch{BatchResults: o.target.SendBatch(ctx, b), observer: call, endTransfer: end}
}

// CopyFrom announces the copy with BeginTransfer. In a unit of work, the copy would occupy the only connection, so the
// observer warns about any statement that runs before the copy ends.
func (o observedExecutor) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	call := o.observerFor(ctx)
	call.Copy()

	end := call.BeginTransfer()
	defer end()

	n, err := o.target.CopyFrom(ctx, table, columns, source)
	return n, call.Result(err)
}

// observedTx is a transaction of the pool whose statements and commit are observed. Its other methods come
// from the transaction itself.
type observedTx struct {
	observedExecutor
	fallbackTx
	beginObserver *ambient.Observer // saw Begin; warns if the unit of work succeeds without a Commit
}

// Commit commits, and warns that in a unit of work it would only release a savepoint.
func (t observedTx) Commit(ctx context.Context) error {
	t.beginObserver.Commit()
	return t.Tx.Commit(ctx)
}

// observedRows shows the observer a query's error, which pgx often reports only after the last row or at Close. The
// observer logs each call site once, so a repeated error does no harm.
type observedRows struct {
	pgx.Rows
	observer *ambient.Observer
}

func (r observedRows) Next() bool {
	more := r.Rows.Next()
	if !more {
		_ = r.observer.Result(r.Err())
	}
	return more
}

func (r observedRows) Close() {
	r.Rows.Close()
	_ = r.observer.Result(r.Err())
}

// observedRow shows the observer the error of QueryRow, which pgx returns from Scan.
type observedRow struct {
	row      pgx.Row
	observer *ambient.Observer
}

func (r observedRow) Scan(dest ...any) error { return r.observer.Result(r.row.Scan(dest...)) }

// observedBatch shows the observer a batch's error, and the point at which the batch would free the connection.
type observedBatch struct {
	pgx.BatchResults
	observer    *ambient.Observer
	endTransfer func() // tells the observer that the batch no longer occupies the connection
}

func (b observedBatch) Close() error {
	defer b.endTransfer()
	return b.observer.Result(b.BatchResults.Close())
}
