package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// NewThrottled returns a function that counts a reached limit of a throttled consumer. limits lists the
// possible names, whose series start at 0.
func NewThrottled(provider metric.MeterProvider, consumer string, limits ...string) func(ctx context.Context, limit string) {
	m := newMeter(provider, "consumer")
	counter := m.counter("watermill_inbox.stored.throttled", "{claim}",
		"Claims of a throttled consumer that left due messages waiting for a limit: running, rate, tenant_running or tenant_rate.").instrument

	series := map[string]metric.AddOption{}
	for _, limit := range limits {
		series[limit] = m.attributes(attribute.String(m.label, consumer), attribute.String("limit", limit))
		counter.Add(context.Background(), 0, series[limit])
	}

	return func(ctx context.Context, limit string) { counter.Add(ctx, 1, series[limit]) }
}
