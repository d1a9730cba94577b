package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// Telemetry returns a middleware that records one span per delivery, including its immediate
// retries, and counts nacked deliveries. Place it outside all other middlewares.
//
// It uses OpenTelemetry's global tracer provider and propagator. The span is a child of the
// producer's span, whose trace context is read from the message's metadata. The attributes follow
// OpenTelemetry's messaging conventions and never include the payload.
func Telemetry(cfg InboxConfig) message.HandlerMiddleware {
	cfg.setDefaults()
	metrics, tracer := telemetry.NewInbox(cfg.MeterProvider), otel.Tracer(telemetry.Scope)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			delivered := msg.Context()
			d := delivery.Ensure(msg)
			producer := otel.GetTextMapPropagator().Extract(msg.Context(), propagation.MapCarrier(msg.Metadata))
			ctx, span := tracer.Start(producer, "process", consumes...)
			defer func() {
				msg.SetContext(delivered)
				span.End()
			}()
			if span.IsRecording() {
				describe(span, msg, cfg.Consumer(msg))
			}
			msg.SetContext(ctx)
			produced, err := next(msg)
			outcome, _ := d.Outcome()
			if err != nil {
				outcome = delivery.Failed
				metrics.Abandoned.Add(ctx, 1, cfg.Consumer(msg))
				span.SetStatus(codes.Error, "nacked")
			} else if outcome == delivery.Failed {
				span.SetStatus(codes.Error, "failed")
			}
			if outcome != delivery.Unknown && span.IsRecording() {
				span.SetAttributes(attribute.String("watermill_inbox.outcome", string(outcome)))
			}
			return produced, err
		}
	}
}

var consumes = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindConsumer)}

func describe(span trace.Span, msg *message.Message, consumer string) {
	ctx := msg.Context()
	topic := message.SubscribeTopicFromCtx(ctx)
	span.SetName("process " + topic)
	span.SetAttributes(
		attribute.String("messaging.system", telemetry.System(message.SubscriberNameFromCtx(ctx))),
		attribute.String("messaging.operation.name", "process"),
		attribute.String("messaging.operation.type", "process"),
		attribute.String("messaging.destination.name", topic),
		attribute.String("messaging.consumer.group.name", consumer),
		attribute.String("messaging.message.id", inbox.Clean(msg.UUID, inbox.MaxID)),
	)
}
