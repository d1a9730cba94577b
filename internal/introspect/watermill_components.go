package introspect

import (
	"log/slog"
	"reflect"
)

// SlogLogger returns the logger inside Watermill's slog adapter, or nil for other adapters.
//
// Watermill's logger interface has no warning level, so package logline needs that logger to write warnings.
func SlogLogger(adapter any) (*slog.Logger, error) {
	t := TypeOf(adapter)
	if !t.Is("ThreeDotsLabs/watermill", "SlogLoggerAdapter") {
		return nil, nil
	}
	if logger, ok := Wrapped[*slog.Logger](adapter); ok {
		return logger, nil
	}
	return nil, unreadableError(t, "its *slog.Logger was not found")
}

// DelayConfig returns the configuration of a publisher from Watermill's delay.NewPublisher. Config must be
// delay.PublisherConfig, which this package does not import. found is false for other publishers. An error means that
// the publisher comes from package delay, but no longer has a field of that type.
//
// A handler's messages go to the outbox instead of that publisher, so the router must apply its default delay.
func DelayConfig[Config any](publisher any) (cfg Config, found bool, err error) {
	cfg, found = Wrapped[Config](publisher)
	if t := TypeOf(publisher); !found && t.In("watermill/components/delay") {
		err = unreadableError(t, "its PublisherConfig was not found")
	}
	return cfg, found, err
}

// IsSubscriberDecorator reports whether v is Watermill's transform or metrics decorator. Both deliver each message
// as it arrives, so the ordering and the nacks of the wrapped subscriber still apply. If Watermill renames a
// decorator, it counts as an application's wrapper, about which nothing is assumed.
func IsSubscriberDecorator(v any) bool {
	t := TypeOf(v)
	return t.Is("watermill/message", "messageTransformSubscriberDecorator") ||
		t.Is(metricsPackage, "SubscriberPrometheusMetricsDecorator")
}

// IsMetricsPublisher reports whether v is Watermill's metrics decorator. Unlike an unknown wrapper, it is known not
// to change messages, so only metrics are lost if a handler's messages go to the outbox instead of through it.
func IsMetricsPublisher(v any) bool {
	return TypeOf(v).Is(metricsPackage, "PublisherPrometheusMetricsDecorator")
}

// PublisherDecorators returns the number of publisher decorators that a *message.Router has.
func PublisherDecorators(router any) (int, error) {
	r := newFieldReader(router)
	list := r.fieldOfKind("publisherDecorators", reflect.Slice)
	if !list.IsValid() {
		return 0, r.err
	}
	return list.Len(), nil
}

const metricsPackage = "watermill/components/metrics"
