package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// NewThrottled returns a function that counts one claim of a throttled consumer that had to leave due messages
// waiting. That function takes the name of the limit that was reached, which must be one of limits.
//
// The series of each limit starts at 0, because a rate query would miss the first event of a series that starts at
// 1.
func NewThrottled(provider metric.MeterProvider, consumer string, limits ...string) func(ctx context.Context, limit string) {
	m := newMeter(provider, "consumer")

	// The instrument is used directly, because Counter.Add sets only the attribute "consumer", and not "limit".
	counter := m.newCounter("watermill_inbox.stored.throttled", "{claim}",
		"Claims of a throttled consumer that left due messages waiting for a limit: running, rate, tenant_running or tenant_rate.").instrument

	series := map[string]metric.AddOption{}
	for _, limit := range limits {
		series[limit] = m.attributes(attribute.String(m.label, consumer), attribute.String("limit", limit))
		counter.Add(context.Background(), 0, series[limit])
	}

	return func(ctx context.Context, limit string) { counter.Add(ctx, 1, series[limit]) }
}
