package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file implements Purge. One call deletes a chunk, a limited number of rows, to keep its transactions short.
// Callers repeat the call until it deletes less than a chunk, and those calls form a series. Within a series, each
// call resumes where the previous one ended.

// sqlRetention deletes the outbox's expired rows and history.
type sqlRetention struct {
	db       *sqlrun.Runner
	purgeSQL *sqlrun.Runner // runs purge_outbox_rows and find_oldest_outbox_row, which are in purge.sql
	history  *activity.History
	series   purge.Series // where the previous call of Purge ended

	// MySQL issues sequence numbers by inserting rows into a separate table, which grows with every append.
	// purgeNumbers names the statement that deletes those rows. It is [sqlrun.NoStatement] on other databases.
	purgeNumbers string
}

func newSQLRetention(table *sqlTable, history *activity.History) sqlRetention {
	return sqlRetention{
		db:           table.db,
		purgeSQL:     sqlrun.New(table.db.Work(), purge.File),
		history:      history,
		purgeNumbers: table.db.FirstAvailable("purge_numbers"),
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
	// Chunk is the maximum number of rows in one state that one call deletes. If it is 0 or negative, it defaults to 1,000.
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

// purge deletes all of MySQL's used sequence numbers, and one chunk of each finished state. The last call of a series
// also purges the history, which holds the activity counts and the errors of attempts.
func (r *sqlRetention) purge(ctx context.Context, policy PurgePolicy) (int64, error) {
	if err := purge.DeleteUsedSequenceNumbers(ctx, r.db, r.purgeNumbers, policy.chunkSize()); err != nil {
		return 0, wrap("purge sequence numbers", err)
	}

	total, err := r.series.Purge(ctx, r.purgeKinds(policy), policy.chunkSize())
	if err != nil {
		return total, fmt.Errorf("outboxstore: %w", err)
	}

	seriesContinues := total >= int64(policy.chunkSize())
	if seriesContinues {
		return total, nil
	}

	return total, wrap("purge history", r.history.Purge(ctx, policy.Dead, policy.chunkSize()))
}

// purgeKinds describes the finished rows to package purge, which tracks the series. For each state, it gives the
// function that deletes a chunk, and the statement that finds the oldest row for [sqlRetention.lag].
func (r *sqlRetention) purgeKinds(policy PurgePolicy) (kinds []purge.Kind) {
	for _, kind := range append(policy.kinds(), purgeKind{state: stateCanceled, age: policy.Forwarded}) {
		state := string(kind.state)

		// c.Delete supplies the time of the position c.From itself, so only the row number is passed here.
		deleteChunk := func(ctx context.Context, c *purge.Chunk) (int64, error) {
			return c.Delete(ctx, r.purgeSQL, "purge_outbox_rows", c.From.Seq, state)
		}

		kinds = append(kinds, purge.Kind{
			Name:            state,
			Retention:       kind.age,
			OldestStatement: "find_oldest_outbox_row",
			Args:            []any{state},
			Delete:          purge.InNewTx(r.purgeSQL, deleteChunk),
		})
	}
	return kinds
}

// lag returns how far the oldest deletable row is past its retention.
//
// The purge lag gauge and the console report it, to show that purging does not keep up.
func (r *sqlRetention) lag(ctx context.Context, keep purge.Retention) (time.Duration, error) {
	policy := PurgePolicy{Forwarded: keep.Forwarded, Dead: keep.Dead}
	return r.series.Lag(ctx, r.purgeSQL, r.purgeKinds(policy))
}
