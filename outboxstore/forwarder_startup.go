package outboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// awaitStartup checks the database for a forwarder without a router, and starts its heartbeats. It retries while the
// database is unavailable. If ctx is canceled first, it starts nothing and returns no error.
func (f *Forwarder) awaitStartup(ctx context.Context) (stopHeartbeats func(), err error) {
	var failures failureStreak
	for {
		stopHeartbeats, err := f.startUp(ctx)
		if err == nil {
			return stopHeartbeats, nil
		}
		if ctx.Err() != nil {
			return func() {}, nil
		}
		if !dialect.Connection(err) {
			return nil, fmt.Errorf("outboxstore: %w", err)
		}

		backoff := failures.nextBackoff(f.cfg.MaxPause)
		failures.recordFailure(f, logClaimFailed, err, backoff)
		timeutil.Sleep(ctx, backoff)
	}
}

// startUp is one attempt of awaitStartup.
func (f *Forwarder) startUp(ctx context.Context) (stopHeartbeats func(), err error) {
	var timeout timeutil.Timeout
	ctx, done := timeout.Start(ctx)
	defer done()

	return activity.StartStandalone(ctx, f.outbox.UnitOfWork(), f.cfg.Logger)
}
