package timeutil

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d, and reports whether it has elapsed. It returns early if ctx is canceled or a
// signal arrives. It accepts up to two signals, which may be nil.
func Sleep(ctx context.Context, d time.Duration, signals ...<-chan struct{}) bool {
	// A select needs a fixed number of cases. A missing signal stays nil, and a nil channel is never ready.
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

// SleepForElapsed sleeps for as long as the work that started at began has taken, so that a loop works at most half of
// the time. SQLite has a single writer, so a purge without delays between its chunks would starve other writers.
func SleepForElapsed(ctx context.Context, began time.Time) { Sleep(ctx, time.Since(began)) }

// SleepAfterConflict sleeps before the retry of a transaction that had a conflict, and returns false if ctx is canceled
// first. The backoff is 10 ms if try is 0, and doubles with each further try, up to 1 s. The actual delay is a random
// 50–100% of that, so that conflicting transactions do not retry in lockstep.
func SleepAfterConflict(ctx context.Context, try int) bool {
	delay := Doubled(10*time.Millisecond, time.Second, try)
	return Sleep(ctx, delay/2+rand.N(delay/2))
}
