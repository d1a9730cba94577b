package outboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Purge deletes published and dead rows whose retention has expired. See [Store.Purge].
//
// One call deletes at most one chunk of published rows and one chunk of dead rows.
func (m *Memory) Purge(_ context.Context, policy PurgePolicy) (int64, error) {
	if err := m.Validate(); err != nil {
		return 0, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	var total int64
	for _, kind := range policy.kinds() {
		if kind.age <= 0 { // these rows are retained indefinitely
			continue
		}

		deleted := 0
		for _, row := range m.rows {
			expired := row.state == kind.state && time.Since(row.finishedAt) > kind.age
			if expired && deleted < policy.chunkSize() {
				m.remove(row)
				deleted++
			}
		}

		total += int64(deleted)
	}

	return total, nil
}

// Stats returns the number of unpublished rows in each state. See [Store.Stats].
func (m *Memory) Stats(context.Context) (Stats, error) {
	if err := m.Validate(); err != nil {
		return Stats{}, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	var stats Stats
	for _, row := range m.rows {
		switch {
		case row.state == Leased: // also while an open transaction is completing the row
			stats.Leased++
		case row.openTx != nil: // the row's insert has not committed
		case row.state == Pending:
			stats.Pending++
			stats.OldestAge = max(stats.OldestAge, time.Since(row.due)) // negative, and so ignored, until the row is due
		case row.state == Dead:
			stats.Dead++
		}
	}

	return stats, nil
}

// Pause stops the forwarders from publishing the topics that p names. See [Store.Pause].
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := validatePauseName(m.Validate(), p.Name); err != nil {
		return false, err
	}
	return m.pauses.Pause(ctx, p)
}

// Resume removes the pause with the given name. See [Store.Resume].
func (m *Memory) Resume(ctx context.Context, topic string) (changed bool, err error) {
	if err := validatePauseName(m.Validate(), topic); err != nil {
		return false, err
	}
	return m.pauses.Resume(ctx, topic)
}

// Pauses returns the current pauses. See [Store.Pauses].
func (m *Memory) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m.pauses.Pauses(ctx)
}
