package pauses

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// This file lets package routertest simulate the passing of time, because a test cannot change the database's clock.

// Remaining returns the time until the end of each timed pause, by name. It is zero for a pause that has ended.
func (t *Table) Remaining(ctx context.Context) (map[string]time.Duration, error) {
	list, now, err := t.read(ctx)
	if err != nil {
		return nil, err
	}

	remaining := map[string]time.Duration{}
	for _, p := range list {
		if isTimed(p) {
			remaining[p.Name] = max(0, p.Until.Sub(now))
		}
	}

	return remaining, nil
}

// Age moves the start and the end of the timed pause of name into the past. It deletes a pause that has already
// ended.
func (t *Table) Age(ctx context.Context, name string, by time.Duration) error {
	return t.update(ctx, name, func(current *inbox.Pause, _ time.Time) *inbox.Pause {
		if current == nil || !isTimed(*current) {
			return current
		}

		aged := *current
		aged.Since = aged.Since.Add(-by)
		aged.Until = aged.Until.Add(-by)
		return &aged
	})
}
