package telemetry

import (
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/embedded"
)

// A router labels its metrics with its name, but the components that create the instruments receive only a
// metric.MeterProvider. The name therefore travels inside a wrapper of that provider. The wrapper itself adds no
// attribute: newMeter recognizes its type, reads the name, and includes it in every attribute set that it builds.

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

// routerProvider carries a router's name to newMeter, which is the only reader of the field name. OpenTelemetry
// requires every implementation of its interface to embed embedded.MeterProvider.
type routerProvider struct {
	embedded.MeterProvider
	provider metric.MeterProvider
	name     string
}

// Meter returns the wrapped provider's meter unchanged. It ignores p.name on purpose, because newMeter adds the
// attribute "router". Instruments that other code creates from this meter do not get that attribute.
func (p routerProvider) Meter(scope string, options ...metric.MeterOption) metric.Meter {
	return orGlobal(p.provider).Meter(scope, options...)
}
