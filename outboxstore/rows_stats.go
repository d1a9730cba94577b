package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StatsLimit is the number of rows at which [Store.Stats] stops counting, which keeps its cost
// independent of the backlog.
const StatsLimit = 10_000

// Stats summarizes the unpublished rows of the outbox. Counting stops early in a large backlog, so
// the counts may be too low once Dead, or Pending plus Leased, reaches [StatsLimit].
type Stats struct {
	// Pending is the number of pending, scheduled and retrying rows. Leased is the number of
	// running rows. Dead is the number of dead rows.
	Pending, Leased, Dead int64
	// OldestAge is how long the oldest unclaimed row has been due, or 0 if no such row is due.
	// Without the indexes of migration 5, only [StatsLimit] rows with an ordering key are considered.
	OldestAge time.Duration
}

// Stats returns the number of unpublished rows in each state, and the age of the backlog. It runs
// in a separate, read-only transaction.
func (s *Store) Stats(ctx context.Context) (Stats, error) {
	var stats Stats
	err := s.own(ctx, func(ctx context.Context) error {
		return s.rows(ctx, "stats", s.scoped(StatsLimit), func(scan scanFunc) error {
			var age *int64
			if err := scan(&stats.Pending, &stats.Leased, &stats.Dead, &age); err != nil {
				return err
			}
			if age != nil {
				stats.OldestAge = time.Duration(*age) * time.Microsecond
			}
			return nil
		})
	}, uow.ReadOnly())
	if err != nil {
		return Stats{}, fmt.Errorf("outboxstore: stats: %w", err)
	}
	return stats, nil
}
