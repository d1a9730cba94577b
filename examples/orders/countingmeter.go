package main

import (
	"context"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
)

// countingMeterProvider is a meter provider that writes each skipped delivery directly to a tally. The
// OpenTelemetry SDK counts in memory, so its counts would be lost when the process is killed.
type countingMeterProvider struct {
	noop.MeterProvider
	count tally
}

// Meter implements [metric.MeterProvider].
func (c countingMeterProvider) Meter(string, ...metric.MeterOption) metric.Meter {
	return countingMeter{count: c.count}
}

// countingMeter discards every metric except the counter of skipped duplicates.
type countingMeter struct {
	noop.Meter
	count tally
}

func (c countingMeter) Int64Counter(name string, _ ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	if name != skippedCounter {
		return noop.Int64Counter{}, nil
	}
	return skipCounter{count: c.count}, nil
}

// skipCounter adds each increment to the tally of the consumer that the attributes name.
type skipCounter struct {
	noop.Int64Counter
	count tally
}

// Enabled reports true, so that the library records skipped deliveries.
func (skipCounter) Enabled(context.Context) bool { return true }

func (c skipCounter) Add(_ context.Context, n int64, options ...metric.AddOption) {
	attributes := metric.NewAddConfig(options).Attributes()
	consumer, _ := attributes.Value(consumerKey)
	for range n {
		c.count.add(consumer.AsString(), skipped)
	}
}
