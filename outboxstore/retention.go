package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// This file implements Purge. One call deletes a chunk, a limited number of rows, to keep its transactions short.
// Callers repeat the call until it deletes less than a chunk, and those calls form a series. Within a series, each
// call resumes where the previous one ended.

// sqlRetention deletes expired rows, and the records that refer to them.
type sqlRetention struct {
	db             *sqlrun.Runner
	purgeSQL       *sqlrun.Runner // runs delete_outbox and oldest_outbox, which are in purge.sql
	optionalTables optionalTables
	canResume      bool // the dialect has delete_outbox, which can continue where the last chunk ended

	// MySQL issues sequence numbers by inserting rows into a separate table, which grows with every append.
	// purgeNumbers names the statement that deletes those rows. It is [sqlrun.NoStatement] on other databases.
	purgeNumbers string

	// These remember where the previous call of Purge ended: series in the outbox table, and each sweeper in one
	// optional table. A sweeper reads its table page by page, and deletes the records whose outbox row is gone.
	series                            purge.Series
	marksSweeper, unclassifiedSweeper optional.Sweeper
}

func newSQLRetention(table *sqlTable, extra optionalTables) sqlRetention {
	// An inbox queue does not use purge.sql, because the inbox store purges its rows. Reusing the table's runner avoids
	// an allocation for each queue.
	purgeSQL := table.db
	if table.isOutbox() {
		purgeSQL = sqlrun.New(table.db.Work(), purge.File)
	}

	return sqlRetention{
		db:             table.db,
		purgeSQL:       purgeSQL,
		optionalTables: extra,
		canResume:      purgeSQL.Has("delete_outbox"),
		purgeNumbers:   table.db.FirstAvailable("purge_numbers"),
	}
}

// PurgePolicy sets the retention of published and dead rows for [Store.Purge]. Ages are measured on
// the database clock. The zero value deletes no messages. This differs from the router's Retention,
// where 0 selects a default.
type PurgePolicy struct {
	// Forwarded is the retention of published rows. If it is 0 or negative, they are kept
	// indefinitely. Duplicates of a published message are detected only while its row is retained.
	Forwarded time.Duration
	// Dead is the retention of dead rows. If it is 0 or negative, the rows are kept indefinitely.
	Dead time.Duration
	// Chunk is the maximum number of published rows, and separately of dead rows, that one call
	// deletes. If it is 0 or negative, it defaults to 1,000.
	Chunk int
}

// kinds returns the two states that Purge deletes, published and dead, each with its retention. It includes a state
// whose rows are retained indefinitely.
func (p PurgePolicy) kinds() []purgeKind {
	return []purgeKind{
		{state: Forwarded, age: p.Forwarded},
		{state: Dead, age: p.Dead},
	}
}

// chunkSize returns the maximum number of rows of one state that a call of Purge deletes: p.Chunk, or its default.
func (p PurgePolicy) chunkSize() int {
	if p.Chunk <= 0 {
		return 1000
	}
	return p.Chunk
}

// purgeKind is a state whose rows are purged, and their retention.
type purgeKind struct {
	state State
	age   time.Duration
}

// Purge deletes published and dead rows whose retention has expired, and returns the number
// deleted. One call deletes at most policy.Chunk rows of each state, in separate transactions. To
// delete all expired rows, call it repeatedly until it returns less than the chunk size.
//
// Each of these calls continues where the previous one ended, so use the same Store for all of them.
// The last call also deletes the rows that earlier calls had to skip.
//
// Canceled rows have the retention of published rows.
//
// Purge also deletes activity counts after 7 days, and the errors of failed attempts after the
// retention of dead messages, or after 30 days if that is indefinite. The result omits these rows.
//
// Several processes can purge concurrently. Each skips the rows that another has locked.
func (s *Store) Purge(ctx context.Context, policy PurgePolicy) (int64, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	return s.retention.purge(ctx, policy)
}

// purge deletes all of MySQL's used sequence numbers, one chunk of published rows, and one chunk of dead rows. It then
// cleans up the optional tables. The result counts only the published and dead rows.
func (r *sqlRetention) purge(ctx context.Context, policy PurgePolicy) (int64, error) {
	if err := purge.DeleteUsedSequenceNumbers(ctx, r.db, r.purgeNumbers, policy.chunkSize()); err != nil {
		return 0, wrap("purge sequence numbers", err)
	}

	total, err := r.series.Purge(ctx, r.purgeKinds(policy), policy.chunkSize())
	if err != nil {
		return total, fmt.Errorf("outboxstore: %w", err)
	}

	if r.optionalTables == (optionalTables{}) { // the store is an inbox queue, which has no optional tables
		return total, nil
	}

	isLastCall := total < int64(policy.chunkSize()) // callers repeat Purge until it deletes less than a chunk
	return total, r.purgeOptional(ctx, policy, isLastCall)
}

// purgeOptional cleans up the tables that a database may lack. Three of them describe outbox rows, and it deletes the
// obsolete records in the next page of each:
//
//   - the marks that say that a row was canceled or erased
//   - the counts of a row's rejections that the publisher did not blame on the message (unclassified errors)
//   - the saved publish errors that did not count as rejections
//
// A sweep that has reached the end of its table waits for the last call of a series, so
// that a long series does not read the table repeatedly. The history, which holds the activity counts and the errors of
// attempts, expires by age, and is purged only in that call.
func (r *sqlRetention) purgeOptional(ctx context.Context, policy PurgePolicy, isLastCall bool) error {
	if err := r.marksSweeper.Sweep(ctx, r.optionalTables.marks, policy.chunkSize(), isLastCall); err != nil {
		return wrap("purge marks", err)
	}

	if err := r.unclassifiedSweeper.Sweep(ctx, r.optionalTables.unclassifiedCounts, policy.chunkSize(), isLastCall); err != nil {
		return wrap("purge counts of unclassified errors", err)
	}

	if err := r.optionalTables.publishErrors.Purge(ctx, policy.chunkSize(), isLastCall); err != nil {
		return wrap("purge publish errors", err)
	}

	if !isLastCall {
		return nil
	}

	err := r.optionalTables.history.Purge(ctx, policy.Dead, policy.chunkSize())
	return wrap("purge history", err)
}

// purgeKinds describes the published and the dead rows to package purge, which tracks the series. For each state, it
// gives the function that deletes a chunk, and the statement that finds the oldest row for [sqlRetention.lag].
func (r *sqlRetention) purgeKinds(policy PurgePolicy) (kinds []purge.Kind) {
	for _, kind := range policy.kinds() {
		state := string(kind.state)
		kinds = append(kinds, purge.Kind{
			Name:            state,
			Retention:       kind.age,
			OldestStatement: "oldest_outbox",
			Args:            []any{state},
			Delete: func(ctx context.Context, c *purge.Chunk) (int64, error) {
				return r.purgeChunk(ctx, c, state)
			},
		})
	}
	return kinds
}

// purgeChunk deletes up to c.Limit rows that have been in the given state for c.Retention, in a separate transaction.
//
// c.Delete runs delete_outbox from the position c.From, where the previous chunk ended, and records in c where this one
// ends. It supplies the time of c.From itself, so only the row number is passed here. A dialect without that statement
// uses the older statement "purge", which takes no position.
func (r *sqlRetention) purgeChunk(ctx context.Context, c *purge.Chunk, state string) (deleted int64, err error) {
	err = r.db.InNewTx(ctx, func(ctx context.Context) (err error) {
		if r.canResume {
			deleted, err = c.Delete(ctx, r.purgeSQL, "delete_outbox", c.From.Seq, state)
		} else {
			deleted, err = r.db.Exec(ctx, "purge", state, c.Retention.Microseconds(), c.Limit)
		}
		return err
	})
	return deleted, err
}

// lag returns how far the oldest deletable row is past its retention.
//
// The purge lag gauge and the console report it, to show that purging does not keep up.
func (r *sqlRetention) lag(ctx context.Context, keep purge.Retention) (time.Duration, error) {
	policy := PurgePolicy{Forwarded: keep.Forwarded, Dead: keep.Dead}
	return r.series.Lag(ctx, r.purgeSQL, r.purgeKinds(policy))
}
