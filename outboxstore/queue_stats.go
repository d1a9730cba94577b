package outboxstore

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// StatsLimit is the number of rows at which [Store.Stats] stops counting, which keeps its cost
// independent of the backlog.
const StatsLimit = 10_000

// Stats summarizes the unpublished rows of the outbox. Counting stops early in a large backlog, so
// the counts may be too low once Dead, or Pending plus Leased, reaches [StatsLimit].
type Stats struct {
	// Pending is the number of pending, scheduled and retrying rows. Leased is the number of
	// running rows. Dead is the number of dead rows.
	Pending, Leased, Dead int64
	// OldestAge is how long the oldest unclaimed row has been due, or 0 if no such row is due.
	OldestAge time.Duration
}

// Stats returns the number of unpublished rows in each state, and the age of the backlog. It runs
// in a separate, read-only transaction.
func (s *Store) Stats(ctx context.Context) (Stats, error) {
	if err := s.Validate(); err != nil {
		return Stats{}, wrap("stats", err)
	}

	stats, err := s.queue.Stats(ctx, StatsLimit)
	return Stats(stats), wrap("stats", err)
}

// Observe exports [Store.Stats] as the gauges watermill_inbox.outbox.depth (by state) and
// watermill_inbox.outbox.oldest_age, and [Store.Pauses] as watermill_inbox.outbox.paused (by topic),
// until stop is called. If provider is nil, it uses OpenTelemetry's global provider. The router
// calls Observe automatically.
//
// The database is queried only when metrics are collected, and at most every 5 seconds. A
// collection waits at most 1 second for each query. While the database is unavailable, the gauges
// are omitted.
//
// Until stop is called, Observe also saves the activity counts that the console shows, as
// [Forwarder.Run] does. It writes them every 10 seconds if there are any.
func (s *Store) Observe(provider metric.MeterProvider) (stop func()) {
	// The return statement first sets stop to the function that unregisters the gauges. The deferred call then
	// starts saving the activity counts, and replaces stop with a function that ends both.
	defer activity.StartAndChainStop(s.UnitOfWork(), &stop)
	return s.registerGauges(provider)
}

// registerGauges registers the gauges of the backlog and of the paused topics.
func (s *Store) registerGauges(provider metric.MeterProvider) (stop func()) {
	stopDepth := telemetry.Observe(provider, telemetry.Outbox, func(ctx context.Context) ([]telemetry.Depth, error) {
		current, err := s.Stats(ctx)
		depth := telemetry.Depth{
			States: map[string]int64{
				string(Pending): current.Pending,
				string(Leased):  current.Leased,
				string(Dead):    current.Dead,
			},
			OldestAge: current.OldestAge,
		}
		return []telemetry.Depth{depth}, err
	})

	stopPaused := telemetry.ObservePausedTopics(provider, func(ctx context.Context) (names []string, err error) {
		list, err := s.Pauses(ctx)
		for _, p := range list {
			names = append(names, p.Name)
		}
		return names, err
	})

	return func() {
		stopDepth()
		stopPaused()
	}
}
