package timeutil

import (
	"context"
	"time"
)

// Throttle sleeps for the time elapsed since began, or until ctx is canceled.
// SQLite has a single writer, so a purge without pauses between its chunks would starve other writers.
func Throttle(ctx context.Context, began time.Time) {
	timer := time.NewTimer(time.Since(began))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
