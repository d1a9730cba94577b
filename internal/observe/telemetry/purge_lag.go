package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/metric"
)

// The names of the gauges of [ObservePurgeLag].
//
// # Purge lag
//
// A router, or the forward command, reports "purge_lag" for each store that it purges. A healthy
// value stays below about Retention.Every. Aggregate it with max.
//
//   - The gauge ignores inbox rows that are retained for dead or retrying messages. When such a row
//     is released, it can raise the gauge until the next purge.
//   - The query runs at most every 5 seconds. It starts where this process's purge has stopped, and
//     examines at most 1,000 inbox rows.
//   - The gauge is at least the time since the last complete purge, or since startup, minus 110% of
//     Retention.Every. That is its only source if the query fails.
const (
	InboxPurgeLag  = "watermill_inbox.purge_lag"
	OutboxPurgeLag = Outbox + "purge_lag"
)

// ObservePurgeLag reports the named gauge until stop is called. The gauge has no value while enabled returns false.
//
// Its value is the larger of two durations. query returns how far the oldest deletable row is past its retention
// period. It reads the database, so it runs in the background and is cached, as in [Observe]. overdue returns how late
// the purge itself is, so that a failing purge is visible even if query fails or misses rows.
func ObservePurgeLag(
	provider metric.MeterProvider,
	name string,
	enabled func() bool,
	query func(context.Context) (time.Duration, error),
	overdue func() time.Duration,
) (stop func()) {
	m := newMeter(provider, "") // the gauge has one series, and so no label

	// Creating an instrument fails only for an invalid name, and still returns a usable instrument.
	gauge, _ := m.Float64ObservableGauge(name, metric.WithUnit("s"),
		metric.WithDescription("How far the oldest deletable row is past its retention period, or how long the purge has been overdue, whichever is longer."))

	ctx, cancel := context.WithCancel(context.Background())
	cache := &queryCache[time.Duration]{ctx: ctx, query: query}

	// The error is ignored: RegisterCallback fails only for instruments that another meter created.
	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		if !enabled() {
			return nil
		}

		lag := max(overdue(), cache.getOrRefresh(ctx))

		o.ObserveFloat64(gauge, lag.Seconds(), m.attributes())
		return nil
	}, gauge)

	return func() {
		_ = registration.Unregister()
		cancel()
		cache.waitForQuery()
	}
}
