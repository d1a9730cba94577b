package server

import (
	"context"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	sdk "go.opentelemetry.io/otel/sdk/metric"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Metrics exports the forwarder's metrics to Prometheus.
type Metrics struct {
	provider *sdk.MeterProvider
	Handler  http.Handler
	// stopObserving ends [outboxstore.Store.Observe], which reports the outbox's gauges and saves its activity counts.
	stopObserving func()
}

// StartMetrics starts to observe the outbox, and returns its metrics. Observing also saves the activity counts that
// the console shows, until Close is called. The metrics have a separate registry, so that only the forwarder's are
// exposed.
func StartMetrics(outbox *outboxstore.Store) (*Metrics, error) {
	registry := prometheus.NewRegistry()
	reader, err := exporter.New(exporter.WithRegisterer(registry))
	if err != nil {
		return nil, err
	}

	provider := sdk.NewMeterProvider(sdk.WithReader(reader))

	// With ContinueOnError, a metric that cannot be collected does not fail the whole scrape.
	return &Metrics{
		provider:      provider,
		Handler:       promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}),
		stopObserving: outbox.Observe(provider),
	}, nil
}

// Close stops observing the outbox, and shuts down the meter provider. It ignores the provider's error: Prometheus
// pulls the metrics, so the shutdown has nothing to send.
func (m *Metrics) Close() {
	m.stopObserving()
	_ = m.provider.Shutdown(context.Background())
}
