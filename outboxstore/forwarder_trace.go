package outboxstore

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// errorType returns the error.type attribute for err. OpenTelemetry's conventions require a small
// set of values.
func errorType(err error) string {
	for name, class := range map[string]error{"rejected": ErrRejected, "unavailable": ErrUnavailable, "busy": ErrBusy} {
		if errors.Is(err, class) {
			return name
		}
	}
	return "_OTHER"
}

// span starts the span for publishing one row, as a child of the producer's span. The returned
// function ends it.
func (f *Forwarder) span(ctx context.Context, c Claimed) (context.Context, func(outcome string, err error)) {
	ctx = otel.GetTextMapPropagator().Extract(ctx, propagation.MapCarrier(c.Envelope.Message.Metadata))
	ctx, span := f.tracer.Start(ctx, f.subject.span+" "+c.Envelope.Topic, trace.WithSpanKind(f.subject.kind))
	if !span.IsRecording() {
		return ctx, func(string, error) { span.End() }
	}
	span.SetAttributes(f.subject.attributes(c)...)
	return ctx, func(outcome string, err error) {
		span.SetAttributes(attribute.String("watermill_inbox.outcome", outcome))
		if err != nil {
			span.SetAttributes(attribute.String("error.type", errorType(err)))
			span.SetStatus(codes.Error, outcome)
		}
		span.End()
	}
}
