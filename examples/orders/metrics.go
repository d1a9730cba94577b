//go:build prometheus

package main

import (
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	sdk "go.opentelemetry.io/otel/sdk/metric"
)

const hasExporter = true

// serveMetrics returns a meter provider. With -metrics, it serves that provider's metrics to Prometheus until stop is
// called.
func serveMetrics(cfg config) (meters metric.MeterProvider, stop func(), err error) {
	if cfg.metrics == "" {
		return noop.NewMeterProvider(), func() {}, nil
	}

	registry := prometheus.NewRegistry()
	exported, err := exporter.New(exporter.WithRegisterer(registry))
	if err != nil {
		return nil, nil, err
	}

	listener, err := net.Listen("tcp", cfg.metrics)
	if err != nil {
		return nil, nil, err
	}

	_, _ = fmt.Fprintf(cfg.stderr, "orders: metrics at http://%s/metrics\n", listener.Addr())

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

	server := &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      time.Minute,
	}

	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(listener) // returns when stop closes the server
	}()

	stop = func() {
		_ = server.Close()
		<-served
	}
	return sdk.NewMeterProvider(sdk.WithReader(exported)), stop, nil
}
