package telemetry

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Values of the attribute error.type that all spans share.
const (
	ErrorPanic = "panic"
	ErrorOther = "_OTHER"
)

// Tracer starts the spans of one messaging operation with the global tracer provider.
type Tracer struct {
	tracer    trace.Tracer
	operation string
	kind      []trace.SpanStartOption
	// idle is the global provider at the tracer's creation, if that provider has no sampler.
	idle trace.TracerProvider
}

// NewTracer returns a tracer for an operation such as "process".
func NewTracer(operation string, kind trace.SpanKind) *Tracer {
	provider := otel.GetTracerProvider()
	t := &Tracer{tracer: provider.Tracer(Scope), operation: operation, kind: []trace.SpanStartOption{trace.WithSpanKind(kind)}}
	if _, off := provider.(noop.TracerProvider); off || introspect.IsDefaultTracerProvider(provider) {
		t.idle = provider
	}
	return t
}

// Start starts a span as a child of the trace context in a message's metadata. Samplers see the
// results of describe. Without a tracer provider, describe is not called.
func (t *Tracer) Start(ctx context.Context, metadata map[string]string, describe func() (topic string, attributes []attribute.KeyValue)) (context.Context, trace.Span) {
	ctx = otel.GetTextMapPropagator().Extract(ctx, propagation.MapCarrier(metadata))
	if t.idle == otel.GetTracerProvider() {
		ctx, span := t.tracer.Start(ctx, t.operation, t.kind...)
		if span.IsRecording() { // automatic instrumentation records without a provider
			topic, attributes := describe()
			span.SetName(t.name(topic))
			span.SetAttributes(attributes...)
		}
		return ctx, span
	}
	topic, attributes := describe()
	options := []trace.SpanStartOption{t.kind[0], trace.WithAttributes(attributes...)}
	if producer := trace.SpanContextFromContext(ctx); producer.IsRemote() {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: producer}))
	}
	return t.tracer.Start(ctx, t.name(topic), options...)
}

func (t *Tracer) name(topic string) string {
	if topic == "" {
		return t.operation
	}
	return t.operation + " " + topic
}

// Fail gives a span the error status and the attribute error.type.
func Fail(span trace.Span, description, errorType string) {
	span.SetAttributes(attribute.String("error.type", errorType))
	span.SetStatus(codes.Error, description)
}
