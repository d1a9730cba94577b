package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// observed passes the calls of a dry run to the pool, or to a transaction of the pool.
type observed struct {
	on       executor
	observer func(context.Context) *ambient.Observer
}

func (o observed) statement(ctx context.Context, sql string) *ambient.Observer {
	call := o.observer(ctx)
	call.Statement(sql)
	return call
}

func (o observed) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	call := o.statement(ctx, sql)
	tag, err := o.on.Exec(ctx, sql, args...)
	return tag, call.Result(err)
}

func (o observed) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	call := o.statement(ctx, sql)
	rows, err := o.on.Query(ctx, sql, args...)
	return observedRows{Rows: rows, call: call}, call.Result(err)
}

func (o observed) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	call := o.statement(ctx, sql)
	return observedRow{row: o.on.QueryRow(ctx, sql, args...), call: call}
}

func (o observed) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	call := o.observer(ctx)
	for _, queued := range b.QueuedQueries {
		call.Statement(queued.SQL)
	}

	end := call.Transfer()
	return observedBatch{BatchResults: o.on.SendBatch(ctx, b), call: call, end: end}
}

func (o observed) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource) (int64, error) {
	call := o.observer(ctx)
	end := call.Transfer()
	defer end()

	n, err := o.on.CopyFrom(ctx, table, columns, source)
	return n, call.Result(err)
}

// observedTx is built like a nestedTx.
type observedTx struct {
	observed
	enclosing
	begun *ambient.Observer
}

func (t observedTx) Commit(ctx context.Context) error {
	t.begun.Commit()
	return t.Tx.Commit(ctx)
}

type observedRows struct {
	pgx.Rows
	call *ambient.Observer
}

func (r observedRows) Next() bool {
	more := r.Rows.Next()
	if !more {
		_ = r.call.Result(r.Err())
	}
	return more
}

func (r observedRows) Close() {
	r.Rows.Close()
	_ = r.call.Result(r.Err())
}

type observedRow struct {
	row  pgx.Row
	call *ambient.Observer
}

func (r observedRow) Scan(dest ...any) error { return r.call.Result(r.row.Scan(dest...)) }

type observedBatch struct {
	pgx.BatchResults
	call *ambient.Observer
	end  func()
}

func (b observedBatch) Close() error {
	defer b.end()
	return b.call.Result(b.BatchResults.Close())
}
