package inboxstore

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// maxOtherConsumers limits the number of observed consumers that have no handler in this process. Their
// names may come from external input, so metric cardinality needs a limit.
const maxOtherConsumers = 100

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
// The database is queried only when metrics are collected, and at most every 5 seconds. One
// statement counts the messages of all consumers. While the database is unavailable, the gauges
// report no values and collection is not blocked.
//
// Until stop is called, Observe also saves the activity counts that the console shows, for the
// handlers of this process. It writes them every 10 seconds if there are any. During that time,
// [Store.ForgetProcessed] treats the names that consumers returns as live.
func (s *Store) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	// Both deferred calls run after the return statement has set stop, and wrap it, so that stop also ends what they
	// start. NoteRunning makes ForgetProcessed treat the consumers as running. It is skipped for an invalid store,
	// whose components must not be used. StartAndChainStop starts saving the activity counts.
	if s.Validate() == nil {
		defer s.forgetter.NoteRunning(&stop, func() []string { return consumerNames(consumers) })
	}
	defer activity.StartAndChainStop(s.UnitOfWork(), &stop)

	return observe(provider, func(ctx context.Context) ([]string, error) {
		own := consumerNames(consumers)
		stored, err := s.StoredConsumers(ctx)
		others := slices.DeleteFunc(stored, func(name string) bool { return slices.Contains(own, name) })
		return slices.Concat(own, others[:min(len(others), maxOtherConsumers)]), err
	}, s)
}

// consumerNames returns the result of consumers, or nil if that function is nil. A program that has no
// handlers passes nil to export metrics only for the consumers found in the database.
func consumerNames(consumers func() []string) []string {
	if consumers == nil {
		return nil
	}
	return consumers()
}

// observe registers the gauges of [Store.Observe]. It reports the names that consumers returns, and a limited
// number of other paused consumers.
func observe(
	provider metric.MeterProvider,
	consumers func(context.Context) ([]string, error),
	store *Store,
) (stop func()) {
	return telemetry.Observe(provider, telemetry.Stored, func(ctx context.Context) ([]telemetry.Depth, error) {
		names, err := consumers(ctx)
		if err != nil {
			return nil, err
		}

		list, err := store.Pauses(ctx)
		if err != nil {
			return nil, err
		}

		// A paused consumer is reported even if it has no handler here and no stored message. Clip makes append copy
		// names, whose array belongs to the consumers function.
		paused := map[string]bool{}
		limit := len(names) + maxOtherConsumers
		for _, p := range list {
			paused[p.Name] = true
			if len(names) < limit && !slices.Contains(names, p.Name) {
				names = append(slices.Clip(names), p.Name)
			}
		}

		counted, err := store.counts.CountAll(ctx, names)
		if err != nil {
			return nil, err
		}

		var depths []telemetry.Depth
		for i, consumer := range names {
			stored := counted[i]
			depths = append(depths, telemetry.Depth{
				Consumer: consumer,
				States: map[string]int64{
					"accepted": stored.Accepted,
					"leased":   stored.Leased,
					"dead":     stored.Dead,
					"waiting":  stored.Waiting,
				},
				OldestAge: stored.OldestAge,
				Paused:    paused[consumer],
			})
		}

		return depths, nil
	})
}
