package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// ObserveLag reports the lag of a Kafka subscription until stop is called. The function lag returns the number of
// unfinished records by partition. It must not block, because it runs during each collection of metrics, without
// the cache that [Observe] has.
func ObserveLag(provider metric.MeterProvider, group, topic string, lag func() map[int32]int64) (stop func()) {
	m := newMeter(provider, "") // no label, because the callback sets the attributes

	// Creating an instrument fails only for an invalid name, and still returns a usable instrument.
	gauge, _ := m.Int64ObservableGauge("watermill_inbox.kafka.lag", metric.WithUnit("{record}"),
		metric.WithDescription("The distance from a partition's oldest unfinished record to its high watermark, so it includes the records behind an open transaction. Only the partition's consumer reports it. It is absent during a rebalance, and while the consumer cannot read the high watermark, as in an outage or without permission."))

	registration, err := m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		for partition, records := range lag() {
			o.ObserveInt64(gauge, records, m.attributes(
				attribute.String("group", group),
				attribute.Int("partition", int(partition)),
				attribute.String("topic", topic),
			))
		}
		return nil
	}, gauge)

	// The gauge is optional, so a failed registration is not reported. It leaves nothing to stop.
	if err != nil {
		return func() {}
	}

	return func() { _ = registration.Unregister() }
}
