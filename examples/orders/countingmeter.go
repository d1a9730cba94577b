package main

import (
	"context"

	"go.opentelemetry.io/otel/metric"
)

// skippedCounter is the name of the library's counter of skipped duplicates.
const skippedCounter = "watermill_inbox.skipped"

// consumerKey is the metric attribute that holds the consumer name.
const consumerKey = "consumer"

// countingMeterProvider wraps a meter provider, and also writes each skipped delivery directly to a tally. The
// OpenTelemetry SDK counts in memory, so its counts would be lost when the process is killed.
type countingMeterProvider struct {
	metric.MeterProvider
	count tally
}

// Meter implements [metric.MeterProvider].
func (c countingMeterProvider) Meter(name string, options ...metric.MeterOption) metric.Meter {
	return countingMeter{Meter: c.MeterProvider.Meter(name, options...), count: c.count}
}

// countingMeter wraps the counter of skipped duplicates.
type countingMeter struct {
	metric.Meter
	count tally
}

func (c countingMeter) Int64Counter(name string, options ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	counter, err := c.Meter.Int64Counter(name, options...)
	if err != nil {
		return nil, err
	}

	if name == skippedCounter {
		return skipCounter{Int64Counter: counter, count: c.count}, nil
	}
	return counter, nil
}

// skipCounter adds each increment to the tally of the consumer that the attributes name.
type skipCounter struct {
	metric.Int64Counter
	count tally
}

// Enabled reports true, so that the library records skipped deliveries.
func (skipCounter) Enabled(context.Context) bool { return true }

func (c skipCounter) Add(ctx context.Context, n int64, options ...metric.AddOption) {
	c.Int64Counter.Add(ctx, n, options...)

	attributes := metric.NewAddConfig(options).Attributes()
	consumer, _ := attributes.Value(consumerKey)
	for range n {
		c.count.add(consumer.AsString(), skipped)
	}
}
