package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// This file implements uow.DryRun. Every call runs on the pool as it would without [Ambient]. The wrappers
// only show each statement and its result to an [ambient.Observer], which logs what would differ in a unit of work.

// observedExecutor passes the calls of a dry run to the pool, or to a transaction of the pool.
type observedExecutor struct {
	target      executor
	observerFor func(context.Context) *ambient.Observer
}

// statement shows sql to the observer of the call, and returns that observer.
func (o observedExecutor) statement(ctx context.Context, sql string) *ambient.Observer {
	call := o.observerFor(ctx)
	call.Statement(sql)
	return call
}

func (o observedExecutor) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	call := o.statement(ctx, sql)
	tag, err := o.target.Exec(ctx, sql, args...)
	return tag, call.Result(err)
}

func (o observedExecutor) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	call := o.statement(ctx, sql)
	rows, err := o.target.Query(ctx, sql, args...)
	return observedRows{Rows: rows, observer: call}, call.Result(err)
}

func (o observedExecutor) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	call := o.statement(ctx, sql)
	return observedRow{row: o.target.QueryRow(ctx, sql, args...), observer: call}
}

func (o observedExecutor) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	call := o.observerFor(ctx)
	for _, queued := range b.QueuedQueries {
		call.Statement(queued.SQL)
	}

	end := call.Transfer()
	return observedBatch{BatchResults: o.target.SendBatch(ctx, b), observer: call, endTransfer: end}
}

func (o observedExecutor) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	call := o.observerFor(ctx)
	end := call.Transfer()
	defer end()

	n, err := o.target.CopyFrom(ctx, table, columns, source)
	return n, call.Result(err)
}

// observedTx is a transaction of the pool whose statements and commit are observed. Its other methods come
// from the transaction itself.
type observedTx struct {
	observedExecutor
	fallbackTx
	beginObserver *ambient.Observer
}

func (t observedTx) Commit(ctx context.Context) error {
	t.beginObserver.Commit()
	return t.Tx.Commit(ctx)
}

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

type observedRow struct {
	row      pgx.Row
	observer *ambient.Observer
}

func (r observedRow) Scan(dest ...any) error { return r.observer.Result(r.row.Scan(dest...)) }

type observedBatch struct {
	pgx.BatchResults
	observer    *ambient.Observer
	endTransfer func()
}

func (b observedBatch) Close() error {
	defer b.endTransfer()
	return b.observer.Result(b.BatchResults.Close())
}
