//go:build !prometheus

package main

import (
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
)

// The exporter of metrics.go would lengthen the demo's first build.
const hasExporter = false

func serveMetrics(config) (meters metric.MeterProvider, stop func(), err error) {
	return noop.NewMeterProvider(), func() {}, nil
}
