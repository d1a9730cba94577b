package telemetry

import (
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/embedded"
)

// WithRouter returns a provider for which this package adds the attribute "router" to every metric.
// The attribute becomes part of the prebuilt attribute sets, so it costs nothing per measurement.
// A nil provider means OpenTelemetry's global provider.
//
// # Several routers
//
// Routers that share a MeterProvider overwrite each other's gauges, unless each has a name; see
// docs/reference/settings.md#routerconfigname. Aggregate a backlog gauge with "max by (router)"
// before you sum it across routers. The supplied alerts and dashboard group by "router".
func WithRouter(provider metric.MeterProvider, name string) metric.MeterProvider {
	return routerProvider{provider: provider, name: name}
}

// routerProvider carries a router's name to newMeter.
type routerProvider struct {
	embedded.MeterProvider
	provider metric.MeterProvider
	name     string
}

// Meter implements [metric.MeterProvider].
func (p routerProvider) Meter(scope string, options ...metric.MeterOption) metric.Meter {
	return orGlobal(p.provider).Meter(scope, options...)
}
