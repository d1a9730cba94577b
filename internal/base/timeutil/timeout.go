package timeutil

import (
	"context"
	"sync/atomic"
	"time"
)

// Timeout limits the calls of a recurring job, such as claims, polls, reads of pauses and purges. The
// limit is one minute or twice the duration of the previous call, whichever is longer, so a slow job
// eventually finishes. The zero value is ready to use.
type Timeout struct{ previous atomic.Int64 }

// Start returns the context for one call. Call done when that call returns.
func (t *Timeout) Start(ctx context.Context) (_ context.Context, done func()) {
	began := time.Now()
	limit := max(time.Minute, 2*time.Duration(t.previous.Load()))
	ctx, cancel := context.WithTimeout(ctx, limit)

	return ctx, func() {
		cancel()
		t.previous.Store(int64(time.Since(began)))
	}
}
