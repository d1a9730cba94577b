package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/metric"
)

// The names of the gauges of [ObservePurgeLag].
const (
	InboxPurgeLag  = "watermill_inbox.purge_lag"
	OutboxPurgeLag = Outbox + "purge_lag"
)

// ObservePurgeLag reports the result of look as the named gauge while enabled returns true, until
// stop is called. It calls look in the same way as [Observe]. The gauge is at least overdue, so that
// a failing purge is visible even if look fails or misses rows.
func ObservePurgeLag(
	provider metric.MeterProvider, name string, enabled func() bool, look func(context.Context) (time.Duration, error), overdue func() time.Duration,
) (stop func()) {
	m := newMeter(provider, "")
	gauge, _ := m.Float64ObservableGauge(name, metric.WithUnit("s"),
		metric.WithDescription("How far the oldest deletable row is past its retention period, or how long the purge has been overdue, whichever is longer."))
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{ctx: ctx, look: func(ctx context.Context) ([]Depth, error) {
		lag, err := look(ctx)
		return []Depth{{OldestAge: lag}}, err
	}}
	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		if !enabled() {
			return nil
		}
		lag := overdue()
		if found := w.depths(ctx); len(found) > 0 {
			lag = max(lag, found[0].OldestAge)
		}
		o.ObserveFloat64(gauge, lag.Seconds(), m.attributes())
		return nil
	}, gauge)
	return func() {
		_ = registration.Unregister()
		cancel()
		w.end()
	}
}
