package outboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// Attempts returns the errors of a message's last 10 rejections, newest first. They are kept after
// the message is requeued, published or discarded, until [Store.Purge] deletes them.
//
// Attempts returns an error that matches [errors.ErrUnsupported] if migration 3 is not applied, or
// if the database role cannot read its tables.
func (s *Store) Attempts(ctx context.Context, topic, messageID string) ([]inbox.Attempt, error) {
	if err := s.validateOutbox(); err != nil {
		return nil, err
	}
	attempts, err := s.optional.history.Attempts(ctx, "topic", topic, messageID)
	if err != nil {
		return nil, fmt.Errorf("outboxstore: read attempts: %w", err)
	}
	return attempts, nil
}

// recordRejections adds the errors of the rows that the transaction of ctx has rejected to their
// history. An inbox queue has none, because the inbox store records its failures.
func (s *Store) recordRejections(ctx context.Context, seqs []int64) error {
	if s.queue != nil || len(seqs) == 0 {
		return nil
	}
	return s.optional.history.RecordRejections(ctx, seqs)
}

// purgeHistory deletes expired activity counts and attempt errors. It waits for the last call of a
// series of purges, which is the call that has deleted less than a chunk.
func (s *Store) purgeHistory(ctx context.Context, policy PurgePolicy, deleted int64) error {
	if s.queue != nil || deleted >= int64(policy.chunk()) {
		return nil
	}
	if err := s.optional.history.Purge(ctx, policy.Dead, policy.chunk()); err != nil {
		return fmt.Errorf("outboxstore: purge history: %w", err)
	}
	return nil
}

// recordActivityUntil records this process's activity counts until *stop is called.
func (s *Store) recordActivityUntil(stop *func()) { activity.Accompany(s.UnitOfWork(), stop) }

// countActivity makes the counters of an outbox forwarder also count its activity.
func (f *Forwarder) countActivity() {
	work := activity.WorkOf(f.source)
	count := func(kind activity.Kind) telemetry.Listener {
		return func(n int64, _ string) { activity.Count(work, "", kind, n) }
	}
	f.metrics.Published.Listen(count(activity.Processed))
	f.metrics.Rejected.Listen(count(activity.Failed))
	f.metrics.Panics.Listen(count(activity.Failed))
	f.metrics.Dead.Listen(count(activity.Dead))
}

// recordActivity records this process's activity counts while an outbox forwarder runs.
func (f *Forwarder) recordActivity() (stop func()) {
	if f.subject.consumer != "" {
		return func() {}
	}
	return activity.Start(activity.WorkOf(f.source), f.cfg.Logger)
}
