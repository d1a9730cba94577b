package outboxstore

import (
	"context"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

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
	defer s.recordActivityUntil(&stop)
	return observe(provider, s.Stats, s)
}

func observe(provider metric.MeterProvider, stats func(context.Context) (Stats, error), store pauses.Source) (stop func()) {
	stopDepth := telemetry.Observe(provider, telemetry.Outbox, func(ctx context.Context) ([]telemetry.Depth, error) {
		now, err := stats(ctx)
		return []telemetry.Depth{{
			States:    map[string]int64{string(Pending): now.Pending, string(Leased): now.Leased, string(Dead): now.Dead},
			OldestAge: now.OldestAge,
		}}, err
	})
	stopPaused := telemetry.ObservePausedTopics(provider, func(ctx context.Context) (names []string, err error) {
		list, err := store.Pauses(ctx)
		for _, p := range list {
			names = append(names, p.Name)
		}
		return names, err
	})
	return func() { stopDepth(); stopPaused() }
}
