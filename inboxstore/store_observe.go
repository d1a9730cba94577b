package inboxstore

import (
	"context"
	"errors"
	"slices"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// maxObserved limits the number of observed consumers that have no handler in this process. Their
// names may come from external input, so metric cardinality needs a limit.
const maxObserved = 100

// Observe exports the counts of [Store.Stored] as OpenTelemetry gauges until stop is called. If
// provider is nil, the global provider is used. A router calls Observe automatically for its
// handlers.
//
// The gauges are watermill_inbox.stored.depth, by consumer and state, and
// watermill_inbox.stored.oldest_age, by consumer. They cover the names that the consumers function
// returns. They also cover up to 100 other consumers that have stored messages, because those
// messages may have no handler.
//
// The gauge watermill_inbox.paused is 1 for a paused consumer and 0 for the others. Up to 100
// paused consumers are observed in addition to those above.
//
// The database is queried only when metrics are collected, and at most every 5 seconds. While the
// database is unavailable, the gauges report no values and collection is not blocked.
//
// Until stop is called, Observe also saves the activity counts that the console shows, for the
// handlers of this process. It writes them every 10 seconds if there are any.
func (s *Store) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	defer s.recordActivityUntil(&stop)
	return observe(provider, func(ctx context.Context) ([]string, error) {
		own := named(consumers)
		stored, err := s.StoredConsumers(ctx)
		others := slices.DeleteFunc(stored, func(name string) bool { return slices.Contains(own, name) })
		return slices.Concat(own, others[:min(len(others), maxObserved)]), err
	}, s)
}

// Observe is like [Store.Observe], but covers only the names that the consumers function returns
// and the paused consumers.
func (m *Memory) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	return observe(provider, func(context.Context) ([]string, error) { return named(consumers), nil }, m)
}

// named returns the result of consumers, or nil if that function is nil. A program that has no
// handlers passes nil to export metrics only for the consumers found in the database.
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
		list, err := store.lifecycle().(pauses.Source).Pauses(ctx)
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, err
		}
		paused, limit := map[string]bool{}, len(names)+maxObserved
		for _, p := range list {
			if paused[p.Name] = true; len(names) < limit && !slices.Contains(names, p.Name) {
				names = append(slices.Clip(names), p.Name)
			}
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
				Paused:    paused[consumer],
			})
		}
		return depths, nil
	})
}
