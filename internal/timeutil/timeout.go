package timeutil

import (
	"context"
	"sync/atomic"
	"time"
)

// Timeout limits the calls of a recurring job, such as claims, polls, reads of pauses and purges, so that one call
// that hangs cannot stop the job permanently. A fixed limit would cancel every call of a job that is merely slow.
// The limit is therefore one minute or twice the duration of the previous call, whichever is longer. The zero value
// is ready to use.
type Timeout struct{ previous atomic.Int64 } // the duration of the previous call, as a time.Duration

// Start returns the context for one call. Call done when that call returns. It releases the context, and records
// the call's duration for the next limit.
func (t *Timeout) Start(ctx context.Context) (_ context.Context, done func()) {
	began := time.Now()
	limit := max(time.Minute, 2*time.Duration(t.previous.Load()))
	ctx, cancel := context.WithTimeout(ctx, limit)

	return ctx, func() {
		cancel()
		t.previous.Store(int64(time.Since(began)))
	}
}
