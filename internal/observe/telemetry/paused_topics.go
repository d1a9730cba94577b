package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// ObservePausedTopics reports the names that list returns as the outbox's "paused" gauge, until stop is called.
// list queries the database, so it runs in the background and its result is cached, as in [Observe].
func ObservePausedTopics(provider metric.MeterProvider, list func(context.Context) ([]string, error)) (stop func()) {
	const noLabel = ""
	m := newMeter(provider, noLabel)

	// Creating an instrument fails only for an invalid name, and still returns a usable instrument.
	paused, _ := m.Int64ObservableGauge(Outbox+"paused", metric.WithUnit("{topic}"),
		metric.WithDescription("1 for each paused topic or topic prefix. Other topics have no value."))

	listSeries := func(ctx context.Context) (map[string]bool, error) {
		names, err := list(ctx)
		if err != nil {
			return nil, err
		}

		topics := map[string]bool{}
		for i, name := range names {
			// A topic's name can contain an ID, so the number of series is limited. Further topics share one
			// series.
			if i >= maxTopics {
				name = otherTopics
			}
			topics[name] = true
		}

		return topics, nil
	}

	ctx, cancel := context.WithCancel(context.Background())
	cache := &queryCache[map[string]bool]{ctx: ctx, query: listSeries}

	// The error is ignored: RegisterCallback fails only for instruments that another meter created.
	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for topic := range cache.getOrRefresh(ctx) {
			o.ObserveInt64(paused, 1, m.attributes(attribute.String("topic", topic)))
		}
		return nil
	}, paused)

	return func() {
		// Unregister first, so that no collection starts another query. stop cannot report an error.
		_ = registration.Unregister()
		cancel()
		cache.waitForQuery()
	}
}
