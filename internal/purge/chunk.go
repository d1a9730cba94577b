// Package purge deletes expired rows in chunks, and measures how far the deletion is behind.
//
// A deleted row stays in its indexes until the database's vacuum removes it, and protected rows stay
// for longer. Each chunk therefore starts where the previous chunk ended. The statements are in the
// dialect's purge.sql.
package purge

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queryplan"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SQL runs the statements of purge.sql in the transaction of a context.
type SQL struct {
	work    *uow.UnitOfWork
	planner *queryplan.Planner
	load    func() (dialect.Queries, error)
}

// NewSQL returns the statements of the dialect of work. It does not query the database.
func NewSQL(work *uow.UnitOfWork) *SQL {
	return &SQL{work, queryplan.New(work), sync.OnceValues(func() (dialect.Queries, error) { return work.Dialect().Load("purge.sql") })}
}

// Has reports whether the dialect has the statement. If the file cannot be loaded, for example
// because a custom dialect inherits it without its parts, the dialect has none.
func (s *SQL) Has(name string) bool {
	queries, _ := s.load()
	return queries[name] != ""
}

// Each runs a statement and calls fn for each row. fn must not run other statements.
func (s *SQL) Each(ctx context.Context, name string, args []any, fn func(sqlrows.Scan) error) error {
	queries, err := s.load()
	if err != nil {
		return err
	}
	conn, err := s.work.StoreConn(ctx)
	if err != nil {
		return err
	}
	rows, err := queryplan.Run(ctx, s.planner, queries, name, func(query string) (uow.Rows, error) { return conn.Query(ctx, query, args...) })
	if err != nil {
		return err
	}
	return sqlrows.Each(rows, fn)
}

// Row runs a statement that returns at most one row, and scans that row into dest.
func (s *SQL) Row(ctx context.Context, name string, args []any, dest ...any) error {
	return s.Each(ctx, name, args, func(scan func(...any) error) error { return scan(dest...) })
}

// A Cursor is a position in the order in which rows expire. The zero value precedes all rows.
type Cursor struct {
	At  int64 // microseconds since the Unix epoch
	Seq int64 // orders rows with the same time, if their table has sequence numbers
}

// A Chunk selects the rows that one transaction deletes.
type Chunk struct {
	Age   time.Duration // the retention
	Limit int
	From  Cursor
	// Next is the start of the following chunk. It is valid once the transaction has committed.
	Next Cursor

	cutoff int64 // rows before this time have expired; 0 until the database's clock is read
}

// Delete runs a statement that deletes a chunk, and returns the number of rows. args follow the
// three arguments that all such statements take.
func (s *SQL) Delete(ctx context.Context, c *Chunk, name string, args ...any) (int64, error) {
	return s.Scan(ctx, c, name, args, nil, func(Cursor) {})
}

// Scan is like [SQL.Delete] for a statement with additional columns. For each row, it scans these
// into dest and calls fn.
func (s *SQL) Scan(ctx context.Context, c *Chunk, name string, args, dest []any, fn func(Cursor)) (n int64, err error) {
	if c.cutoff == 0 {
		var now int64
		if err := s.Row(ctx, "clock", nil, &now); err != nil {
			return 0, err
		}
		c.cutoff = now - c.Age.Microseconds()
	}
	c.Next = c.From
	err = s.Each(ctx, name, append([]any{c.cutoff, c.Limit, c.From.At}, args...), func(scan func(...any) error) error {
		var row Cursor
		if err := scan(append([]any{&row.At, &row.Seq}, dest...)...); err != nil {
			return err
		}
		if row.At > c.Next.At || row.At == c.Next.At && row.Seq > c.Next.Seq {
			c.Next = row
		}
		n++
		fn(row)
		return nil
	})
	if n < int64(c.Limit) {
		c.Next = Cursor{At: c.cutoff}
	}
	return n, err
}
