package outboxstore

import (
	"context"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file adds tracing metadata to a message when it is stored. The forwarder publishes the message later, without
// the producer's context, so whatever links the message to its cause must be saved in the row.

// metadataToStore returns the metadata to store for msg: its own, the trace context, and the
// correlation ID of the message that is being handled. It does not modify msg.
func metadataToStore(ctx context.Context, msg *message.Message) map[string]string {
	metadata := withTraceContext(ctx, msg)

	// Prefer the message's own context. If that does not come from a handler, use the context of the Append call.
	id, fromHandler := delivery.CorrelationID(msg.Context())
	if !fromHandler {
		id, _ = delivery.CorrelationID(ctx)
	}
	if id == "" || metadata[delivery.CorrelationKey] != "" {
		return metadata
	}

	correlated := make(map[string]string, len(metadata)+1)
	maps.Copy(correlated, metadata)
	correlated[delivery.CorrelationKey] = id

	// The correlation ID comes from an incoming message, and may be too long or contain bytes that cannot be stored.
	// That must not fail the handler, so store the message without the ID.
	if metadataFault(correlated) != "" {
		return metadata
	}

	return correlated
}

// withTraceContext returns the metadata of msg with the producer's trace context added. It uses the span in
// the message's context, or else the span in ctx. Metadata that already has any of the propagator's fields is returned
// unchanged.
//
// The trace context is written by OpenTelemetry's global propagator, which does nothing unless the
// program sets one.
func withTraceContext(ctx context.Context, msg *message.Message) map[string]string {
	if own := msg.Context(); trace.SpanContextFromContext(own).IsValid() {
		ctx = own
	}

	if !trace.SpanContextFromContext(ctx).IsValid() {
		return msg.Metadata
	}

	propagator := otel.GetTextMapPropagator()

	// Fields lists the metadata keys that the propagator writes, such as traceparent. Any one of them prevents the
	// injection, even a field such as baggage that identifies no span.
	for _, field := range propagator.Fields() {
		if _, present := msg.Metadata[field]; present {
			return msg.Metadata
		}
	}

	// Inject writes into a new map, so that the caller's metadata stays unchanged.
	carrier := propagation.MapCarrier{}
	propagator.Inject(ctx, carrier)
	maps.Copy(carrier, msg.Metadata)
	return carrier
}
