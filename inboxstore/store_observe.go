package inboxstore

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// maxObserved bounds how many consumers without a handler in the process are shown: their names may come
// from outside.
const maxObserved = 100

// Observe shows [Store.Stored] of the consumers as gauges of the provider, OpenTelemetry's global one if it
// is nil, until stop is called: watermill_inbox.stored.depth by consumer and state, and
// watermill_inbox.stored.oldest_age by consumer. Other consumers that have messages in the store are shown
// as well, at most 100: nobody may be there to handle those. The database is asked only when metrics are
// collected, at most every 5 s; while it is away nothing is shown, and no collection waits for it. A router
// does this by itself for its handlers.
func (s *Store) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	return observe(provider, func(ctx context.Context) ([]string, error) {
		own := named(consumers)
		stored, err := s.StoredConsumers(ctx)
		others := slices.DeleteFunc(stored, func(name string) bool { return slices.Contains(own, name) })
		return slices.Concat(own, others[:min(len(others), maxObserved)]), err
	}, s)
}

// Observe is as [Store.Observe], for the given consumers only.
func (m *Memory) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	return observe(provider, func(context.Context) ([]string, error) { return named(consumers), nil }, m)
}

// named gives what the function says. There may be none: a program that handles nothing shows what others leave behind.
func named(consumers func() []string) []string {
	if consumers == nil {
		return nil
	}
	return consumers()
}

func observe(provider metric.MeterProvider, consumers func(context.Context) ([]string, error), store acceptor) (stop func()) {
	return telemetry.Observe(provider, telemetry.Stored, func(ctx context.Context) ([]telemetry.Depth, error) {
		names, err := consumers(ctx)
		if err != nil {
			return nil, err
		}
		var depths []telemetry.Depth
		for _, consumer := range names {
			now, age, err := stored(ctx, store, consumer)
			if err != nil {
				return nil, err
			}
			depths = append(depths, telemetry.Depth{
				Consumer:  consumer,
				States:    map[string]int64{"accepted": now.Accepted, "leased": now.Leased, "dead": now.Dead, "waiting": now.Waiting},
				OldestAge: age,
			})
		}
		return depths, nil
	})
}
