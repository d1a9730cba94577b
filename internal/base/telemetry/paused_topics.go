package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// ObservePausedTopics reports the names that list returns as the outbox's "paused" gauge, until stop is called.
// list queries the database, so it runs in the background and its result is cached, as in [Observe].
func ObservePausedTopics(provider metric.MeterProvider, list func(context.Context) ([]string, error)) (stop func()) {
	m := newMeter(provider, "")
	paused, _ := m.Int64ObservableGauge(Outbox+"paused", metric.WithUnit("{topic}"),
		metric.WithDescription("1 for each paused topic or topic prefix. Other topics have no value."))

	// The cache holds Depths, so each topic is stored as a state with the value 1.
	listAsDepth := func(ctx context.Context) ([]Depth, error) {
		names, err := list(ctx)
		if err != nil {
			return nil, err
		}

		topics := map[string]int64{}
		for i, name := range names {
			// A topic's name can contain an ID, so the number of series is limited. Further topics share one
			// series.
			if i >= maxTopics {
				name = otherTopics
			}
			topics[name] = 1
		}

		return []Depth{{States: topics}}, nil
	}

	ctx, cancel := context.WithCancel(context.Background())
	w := &queryCache{ctx: ctx, query: listAsDepth}

	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for _, d := range w.getOrRefresh(ctx) {
			for topic, value := range d.States {
				o.ObserveInt64(paused, value, m.attributes(attribute.String("topic", topic)))
			}
		}
		return nil
	}, paused)

	return func() {
		_ = registration.Unregister()
		cancel()
		w.waitForQuery()
	}
}
