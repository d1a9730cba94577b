package sqlqueue

import (
	"context"
	"database/sql"
	"time"
)

// Stats has the fields of outboxstore.Stats, which documents them, so each type can be converted to the other.
type Stats struct {
	Pending, Leased, Dead int64
	OldestAge             time.Duration
}

// Stats counts the pending, leased and dead rows in a separate transaction. It stops counting at limit.
func (q *Queue) Stats(ctx context.Context, limit int) (Stats, error) {
	var stats Stats
	var ageMicros sql.NullInt64 // of the oldest unclaimed row; it can be NULL if no row is due
	_, err := q.db.RowInReadTx(ctx, "count_backlog", q.WithName(limit), &stats.Pending, &stats.Leased, &stats.Dead, &ageMicros)
	if err != nil {
		return Stats{}, err
	}

	stats.OldestAge = time.Duration(ageMicros.Int64) * time.Microsecond
	return stats, nil
}
