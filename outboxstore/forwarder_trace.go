package outboxstore

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// outcomePanic is the outcome of a span whose publisher did not return.
const outcomePanic = "panic"

// errorType returns the error.type attribute for err. OpenTelemetry's conventions require a small
// set of values.
func errorType(err error) string {
	for name, class := range map[string]error{"rejected": ErrRejected, "unavailable": ErrUnavailable, "busy": ErrBusy} {
		if errors.Is(err, class) {
			return name
		}
	}
	return telemetry.ErrorOther
}

// span starts the span for publishing one row, as a child of the producer's span. The returned
// function ends it.
func (f *Forwarder) span(ctx context.Context, c Claimed) (context.Context, func(outcome string, err error)) {
	ctx, span := f.tracer.Start(ctx, c.Envelope.Message.Metadata, func() (string, []attribute.KeyValue) {
		return c.Envelope.Topic, f.subject.attributes(c)
	})
	if !span.IsRecording() {
		return ctx, func(string, error) { span.End() }
	}
	return ctx, func(outcome string, err error) {
		span.SetAttributes(attribute.String("watermill_inbox.outcome", outcome))
		if err != nil {
			telemetry.Fail(span, outcome, errorType(err))
		} else if outcome == outcomePanic {
			telemetry.Fail(span, outcome, telemetry.ErrorPanic)
		}
		span.End()
	}
}
