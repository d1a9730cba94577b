package inboxstore

import (
	"context"
	"math"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// purgeStatements holds the statements of a purge. A purge deletes rows in chunks, and the statements of purge.sql
// start each chunk at a cursor, where the previous one ended. A custom dialect can lack or override each of them, and
// then uses an older statement; see dialect/replacements.go.
type purgeStatements struct {
	db *sqlrun.Runner // purge.sql

	// deleteStored deletes a chunk of expired stored rows in the given state, and deleteFailures a chunk of expired
	// failure counts. Both return the number of deleted rows.
	deleteStored   func(ctx context.Context, c *purge.Chunk, state string) (int64, error)
	deleteFailures func(context.Context, *purge.Chunk) (int64, error)

	// lockStored locks a chunk of expired stored rows of processed messages. For each row, it sets *marked and then
	// calls add. *marked is positive if the row records a cancellation or erasure, so that the caller must strip its
	// content instead of deleting it. lockStored is nil if the dialect cannot strip rows.
	lockStored func(ctx context.Context, tx optional.Tx, c *purge.Chunk, marked *int64, add func(purge.Cursor)) error

	deleteRelated []listStatement // delete the other rows of messages whose inbox rows are deleted
	maxListLength int             // the most messages that one statement of deleteRelated receives

	// canDeleteInboxByAge is set if the dialect can delete inbox rows in order of age, from a cursor.
	canDeleteInboxByAge bool

	// These are statement names, or sqlrun.NoStatement if the dialect lacks the statement. purgeNumbers deletes used row
	// numbers from the table in which MySQL allocates them. findAgeIndex checks for the index that canDeleteInboxByAge
	// needs. beforePurge sets the planner's options for deleting inbox rows without a cursor.
	purgeNumbers, findAgeIndex, beforePurge string

	// Both statements list the dead and retrying rows that are deduplicated under another ID than their own, whose
	// inbox rows the purge must retain. listCopiesIndexed is faster, but only with the optional indexes on inbox_stored
	// (migration 5).
	listCopiesIndexed, listCopies string
}

// listStatement is a statement whose first argument is a [messageList]. args are its further arguments.
type listStatement struct {
	db   *sqlrun.Runner
	name string
	args []any
}

// choosePurges selects a statement for each step of a purge: that of purge.sql if the dialect has it, and otherwise
// the older one without a cursor. older runs the store's statements outside purge.sql. marks has those of
// inbox_cancel.sql, which strip the rows of canceled and erased messages.
func choosePurges(older *sqlrun.Runner, marks *optional.Feature) purgeStatements {
	db := sqlrun.New(older.Work(), purge.File)

	// A statement that the dialect lacks gets the name sqlrun.NoStatement, and running it does nothing.
	either := func(name, olderName string, olderArgs ...any) listStatement {
		if db.Has(name) {
			return listStatement{db: db, name: name}
		}
		return listStatement{db: older, name: older.FirstAvailable(olderName), args: olderArgs}
	}

	p := purgeStatements{
		db:                  db,
		canDeleteInboxByAge: db.Has("delete_inbox"),
		purgeNumbers:        older.FirstAvailable("purge_numbers"),
		findAgeIndex:        db.FirstAvailable("has_age_index"),
		beforePurge:         older.FirstAvailable("before_purge"),
		listCopiesIndexed:   db.FirstAvailable("copies"),
		listCopies:          older.FirstAvailable("list_copies"),
		maxListLength:       math.MaxInt,
		deleteRelated: []listStatement{
			// Failure counts, dead rows and stripped rows.
			either("delete_related", "purge_rest"),
			// Rows in retry queues.
			either("delete_retries", "purge_waiting", rowformat.RetrySuffix),
			// Failure counts, in a dialect such as SQLite that needs a separate statement for them.
			{db: older, name: older.FirstAvailable("purge_rest_failures")},
		},

		// Chunk.Delete passes the cutoff, the limit and the cursor's time. delete_stored also takes the cursor's row
		// number, which orders rows with the same time.
		deleteStored: func(ctx context.Context, c *purge.Chunk, state string) (int64, error) {
			return c.Delete(ctx, db, "delete_stored", c.From.Seq, state)
		},
		deleteFailures: func(ctx context.Context, c *purge.Chunk) (int64, error) {
			return c.Delete(ctx, db, "delete_failures")
		},
	}

	if older.Work().Dialect().Name == dialect.MySQL.Name {
		p.maxListLength = 250 // each connection of the driver retains a buffer for its largest statement
	}

	if !db.Has("delete_stored") {
		p.deleteStored = func(ctx context.Context, c *purge.Chunk, state string) (int64, error) {
			return older.Exec(ctx, "purge_stored", state, c.Retention.Microseconds(), c.Limit)
		}
	}

	if !db.Has("delete_failures") {
		p.deleteFailures = func(ctx context.Context, c *purge.Chunk) (int64, error) {
			return older.Exec(ctx, "purge_failures", c.Retention.Microseconds(), c.Limit)
		}
	}

	// The caller of lockStored runs strip on the marked rows, and delete_expired on the others.
	if !marks.Has("strip", "delete_expired") {
		return p // lockStored stays nil
	}

	switch {
	case db.Has("lock_stored"):
		p.lockStored = func(ctx context.Context, _ optional.Tx, c *purge.Chunk, marked *int64, add func(purge.Cursor)) error {
			// DeleteAndScan only runs the statement and advances the cursor. lock_stored deletes nothing.
			_, err := c.DeleteAndScan(ctx, db, "lock_stored", []any{c.From.Seq}, []any{marked}, add)
			return err
		}
	case marks.Has("expired"):
		p.lockStored = lockExpired
	}

	return p
}

// lockExpired is lockStored for a dialect without the statement lock_stored. The statement "expired" locks up to
// c.Limit rows that have outlived c.Retention. It takes no cursor, so each chunk searches from the start.
func lockExpired(ctx context.Context, tx optional.Tx, c *purge.Chunk, marked *int64, add func(purge.Cursor)) error {
	return tx.Each(ctx, "expired", []any{c.Retention.Microseconds(), c.Limit}, func(scan sqlrun.Scan) error {
		var row purge.Cursor
		err := scan(&row.Seq, marked)
		add(row)
		return err
	})
}
