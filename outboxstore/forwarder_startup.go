package outboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// awaitStartup checks the database for a forwarder without a router, and starts its heartbeats. It returns an error if
// the tables or privileges are wrong, and retries after any other error.
//
// If ctx is canceled first, it starts nothing and returns no error.
func (s *forwarderSession) awaitStartup(ctx context.Context) (stopHeartbeats func(), err error) {
	for failures := 0; ; failures++ {
		stopHeartbeats, err := s.f.startUp(ctx)
		if err == nil {
			return stopHeartbeats, nil
		}
		if ctx.Err() != nil {
			return func() {}, nil
		}
		if errors.As(err, new(schema.Problems)) {
			return nil, fmt.Errorf("outboxstore: %w", err)
		}

		s.engine.BackOff(ctx, err, failures)
	}
}

// startUp is one attempt of awaitStartup.
func (f *Forwarder) startUp(ctx context.Context) (stopHeartbeats func(), err error) {
	var timeout timeutil.Timeout
	ctx, done := timeout.Start(ctx)
	defer done()

	work := f.outbox.UnitOfWork()
	if err := schema.Check(ctx, work, schema.Needs{Outbox: true, Access: schema.Forward}); err != nil {
		return nil, err
	}

	// The first claim reads the schema version again, and so detects a migration that precedes the first heartbeat.
	return activity.StartStandalone(ctx, work, f.cfg.Logger), nil
}
