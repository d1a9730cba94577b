// Package purge deletes expired rows in chunks, and measures how far the deletion is behind.
//
// A deleted row stays in its indexes until the database's vacuum removes it. Some expired rows are also protected
// from the purge, such as the inbox rows that a dead message still needs. A search from the oldest row would pass
// all of those again for every chunk, so each chunk starts where the previous chunk ended. The statements are in
// the dialect's purge.sql and inbox_retention.sql.
package purge

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// File is the dialect's file with the purge statements of the outbox and of package activity.
const File = "purge.sql"

// A Cursor is a position in the order in which rows expire. The zero value precedes all rows.
type Cursor struct {
	At  int64 // microseconds since the Unix epoch
	Seq int64 // orders rows with the same time, if their table has sequence numbers
}

// A Chunk selects the rows that one transaction deletes.
type Chunk struct {
	Retention time.Duration // the age at which a row expires
	Limit     int           // the maximum number of rows
	From      Cursor        // where the search starts
	// Next is the start of the following chunk. It is valid once the transaction has committed.
	Next Cursor

	cutoff int64 // rows before this time have expired; 0 until the database's clock is read
}

// Delete runs a statement that deletes a chunk, and returns the number of rows. args follow the three arguments
// that all such statements take: the cutoff, the limit and the start time.
//
// The statement must return each deleted row's [Cursor], as its time and sequence number. Delete sets c.Next from
// those. The first call on c also reads the database's clock, and fixes the cutoff for all further calls on c.
func (c *Chunk) Delete(ctx context.Context, db *sqlrun.Runner, name string, args ...any) (int64, error) {
	return c.DeleteAndScan(ctx, db, name, args, nil, func(Cursor) {})
}

// DeleteAndScan is like [Chunk.Delete] for a statement with additional columns. For each row, it scans these
// into dest and calls fn.
func (c *Chunk) DeleteAndScan(
	ctx context.Context, db *sqlrun.Runner, name string, args, dest []any, fn func(Cursor),
) (n int64, err error) {
	if c.cutoff == 0 {
		var now int64
		if _, err := db.Row(ctx, "read_clock", nil, &now); err != nil {
			return 0, err
		}
		c.cutoff = now - c.Retention.Microseconds()
	}

	// The first two columns of each deleted row are its Cursor. The next chunk starts at the highest Cursor.
	c.Next = c.From
	allArgs := append([]any{c.cutoff, c.Limit, c.From.At}, args...)
	err = db.Each(ctx, name, allArgs, func(scan func(...any) error) error {
		var row Cursor
		if err := scan(append([]any{&row.At, &row.Seq}, dest...)...); err != nil {
			return err
		}

		isHighest := row.At > c.Next.At || (row.At == c.Next.At && row.Seq > c.Next.Seq)
		if isHighest {
			c.Next = row
		}

		n++
		fn(row)
		return nil
	})

	// A chunk that is not full has searched all the way to the cutoff, so the next chunk can start there. Rows that the
	// search skipped, such as locked rows, are left for [Series.Purge], which searches from the start before it ends.
	if n < int64(c.Limit) {
		c.Next = Cursor{At: c.cutoff}
	}

	return n, err
}

// A DeleteFunc deletes a chunk, and returns the number of rows.
type DeleteFunc func(context.Context, *Chunk) (int64, error)

// InNewTx returns a function that runs fn in a new transaction of db.
func InNewTx(db *sqlrun.Runner, fn DeleteFunc) DeleteFunc {
	return func(ctx context.Context, c *Chunk) (n int64, err error) {
		err = db.InNewTx(ctx, func(ctx context.Context) (err error) {
			n, err = fn(ctx, c)
			return err
		})
		return n, err
	}
}

// DeleteUsedSequenceNumbers deletes the used rows of the table from which MySQL allocates sequence numbers. That table
// gains a row with each append, so it is purged regardless of the retention.
//
// statement deletes up to limit of those rows. It is repeated, each time in a new transaction, until it deletes fewer.
// On other databases, statement is [sqlrun.NoStatement], which deletes nothing.
func DeleteUsedSequenceNumbers(ctx context.Context, db *sqlrun.Runner, statement string, limit int) (err error) {
	if limit <= 0 {
		return nil
	}

	for {
		deleted, err := db.ExecInNewTx(ctx, statement, limit)
		if err != nil {
			return err
		}
		if deleted < int64(limit) {
			return nil
		}
	}
}
