// Package tracing records the OpenTelemetry span of a delivery.
package tracing

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// Spans returns the stage that records one span per delivery, including its immediate retries, and counts nacked
// deliveries.
//
// It uses OpenTelemetry's global tracer provider and propagator. The span is a child of the producer's span, whose
// trace context is read from the message's metadata. The attributes follow OpenTelemetry's messaging conventions
// and never include the payload.
func Spans(cfg inboxkey.Config) message.HandlerMiddleware {
	cfg.SetDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	tracer := telemetry.NewTracer("process", trace.SpanKindConsumer)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			originalCtx := msg.Context()

			// The inner stages record their outcome in the delivery. The span needs that outcome, because next also
			// returns nil for a failure that was stored or dead-lettered.
			d := delivery.Ensure(msg)

			ctx, span := tracer.Start(msg.Context(), msg.Metadata, func() (string, []attribute.KeyValue) {
				return describeSpan(msg, d, cfg.Consumer(msg))
			})

			returned := false // stays false if next panics
			defer func() {
				msg.SetContext(originalCtx)
				if !returned {
					telemetry.Fail(span, "panic", telemetry.ErrorPanic)
				}
				span.End()
			}()

			msg.SetContext(ctx)
			produced, err := next(msg)
			returned = true

			if err != nil {
				// Watermill nacks a delivery that returns an error. Abandoned is the counter of nacked deliveries.
				metrics.Abandoned.Add(ctx, 1, cfg.Consumer(msg))
			}
			if span.IsRecording() {
				recordOutcome(span, d, err)
			}

			return produced, err
		}
	}
}

// recordOutcome adds the delivery's outcome to its span. A nil err means an ack, which also follows a failure
// that was stored or dead-lettered.
func recordOutcome(span trace.Span, d *delivery.Delivery, err error) {
	outcome, cause := d.Outcome()
	if err != nil {
		outcome = delivery.Failed
		telemetry.Fail(span, "nacked", errorType(failure.WithReadableText(err)))
	} else if outcome == delivery.Failed {
		telemetry.Fail(span, "failed", errorType(cause))
	}

	if outcome != delivery.Unknown {
		span.SetAttributes(attribute.String("watermill_inbox.outcome", string(outcome)))
	}
}

// errorType returns the error.type attribute for err. OpenTelemetry's conventions require a small
// set of values.
func errorType(err error) string {
	switch {
	case errors.As(err, new(middleware.RecoveredPanicError)):
		return telemetry.ErrorPanic
	case inbox.Transient(err):
		return "transient"
	case failure.IsPermanent(err), failure.IsInvalidMessage(err):
		return "permanent"
	case errors.Is(err, delivery.ErrAckDeadline), errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}

	return telemetry.ErrorOther
}

const consumerGroupAttribute = "messaging.consumer.group.name"

// describeSpan returns the topic and the attributes of a delivery's span.
func describeSpan(msg *message.Message, d *delivery.Delivery, consumer string) (topic string, attributes []attribute.KeyValue) {
	ctx := msg.Context()

	// Package router also knows the name of the subscriber inside any wrappers.
	innerName := ""
	if h, ok := delivery.RouteIn(ctx).Handler.(interface{ SubscriberName() string }); ok {
		innerName = h.SubscriberName()
	}

	system := telemetry.System(message.SubscriberNameFromCtx(ctx), innerName)
	topic = message.SubscribeTopicFromCtx(ctx)
	attributes = []attribute.KeyValue{
		attribute.String("messaging.system", system),
		attribute.String("messaging.operation.name", "process"),
		attribute.String("messaging.operation.type", "process"),
		attribute.String("messaging.destination.name", topic),
		attribute.String("messaging.message.id", inbox.Clean(msg.UUID, inbox.MaxID)),
	}

	// The system decides, and not a record in the context: an in-process broker can pass on the context of a Kafka
	// handler with another message.
	if system == telemetry.SystemKafka {
		// The group attribute names Kafka's consumer group, so the inbox's consumer needs a separate attribute.
		attributes = append(attributes, attribute.String("watermill_inbox.consumer", consumer))
		return topic, appendKafkaAttributes(attributes, d)
	}

	return topic, append(attributes, attribute.String(consumerGroupAttribute, consumer))
}
