package outboxstore

import (
	"context"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// traced returns the metadata of msg with the producer's trace context added. It uses the span in
// the message's context, or else the span in ctx. Metadata that already contains a trace context is
// returned unchanged.
//
// The trace context is written by OpenTelemetry's global propagator, which does nothing unless the
// program sets one.
func traced(ctx context.Context, msg *message.Message) map[string]string {
	if own := msg.Context(); trace.SpanContextFromContext(own).IsValid() {
		ctx = own
	}
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return msg.Metadata
	}
	propagator := otel.GetTextMapPropagator()
	for _, field := range propagator.Fields() {
		if _, own := msg.Metadata[field]; own {
			return msg.Metadata
		}
	}
	carrier := propagation.MapCarrier{}
	propagator.Inject(ctx, carrier)
	maps.Copy(carrier, msg.Metadata)
	return carrier
}
