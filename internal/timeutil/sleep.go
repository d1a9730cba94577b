package timeutil

import (
	"context"
	"time"
)

// Sleep waits for d, and reports whether it has elapsed. It returns early if ctx is canceled or a
// signal arrives. It accepts up to two signals, which may be nil.
func Sleep(ctx context.Context, d time.Duration, signals ...<-chan struct{}) bool {
	var s [2]<-chan struct{}
	copy(s[:], signals)
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-s[0]:
	case <-s[1]:
	}
	return false
}

// Throttle sleeps for the time elapsed since began.
// SQLite has a single writer, so a purge without pauses between its chunks would starve other writers.
func Throttle(ctx context.Context, began time.Time) { Sleep(ctx, time.Since(began)) }
