package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// Names holds the names of a queue in logs, metrics and spans.
type Names struct {
	queue        string // describes the queue in an error
	destination  string // starts the error for a panic of the destination
	logPrefix    string // first word of log messages: "Outbox" or "Inbox"
	metricPrefix string
	labelKey     string // metric attribute and log field: "topic" or "consumer"
	consumer     string // value of labelKey; if empty, the row's topic is used

	messagingSystem string // value of OpenTelemetry's attribute messaging.system
	operationName   string // a span is named after the operation and the topic
	operationType   string
	spanKind        trace.SpanKind
}

// OutboxNames returns the names of an outbox that is published to the given messaging system.
func OutboxNames(messagingSystem string) Names {
	return Names{
		queue:           "the outbox",
		destination:     "outboxstore: the publisher",
		logPrefix:       "Outbox",
		metricPrefix:    telemetry.Outbox,
		labelKey:        "topic",
		messagingSystem: messagingSystem,
		operationName:   "publish",
		operationType:   "send",
		spanKind:        trace.SpanKindProducer,
	}
}

// InboxNames returns the names of a consumer's queues in the inbox.
func InboxNames(consumer string) Names {
	return Names{
		queue:           fmt.Sprintf("consumer %q", consumer),
		destination:     "inboxstore: the subscriber",
		logPrefix:       "Inbox",
		metricPrefix:    telemetry.Stored,
		labelKey:        "consumer",
		consumer:        consumer,
		messagingSystem: "watermill_inbox",
		operationName:   "deliver",
		operationType:   "process",
		spanKind:        trace.SpanKindConsumer,
	}
}

// Telemetry writes the logs, metrics and spans of one queue. It can outlast an engine, and the destination shares it.
type Telemetry struct {
	Metrics *telemetry.Queue

	names  Names
	logger watermill.LoggerAdapter
	tracer *telemetry.Tracer
}

// NewTelemetry returns the telemetry of a queue. A nil provider means OpenTelemetry's global provider.
func NewTelemetry(names Names, logger watermill.LoggerAdapter, provider metric.MeterProvider) *Telemetry {
	t := &Telemetry{
		Metrics: telemetry.NewQueue(provider, names.metricPrefix, names.labelKey),
		names:   names,
		logger:  logline.Summarizing(logger), // an outage can cause the same line for every message
		tracer:  telemetry.NewTracer(names.operationName, names.spanKind),
	}

	// Export a consumer's counters as 0 before its first message.
	t.Metrics.Announce(names.consumer)
	return t
}

// labelValue returns the value that labels a row in metrics and logs: the consumer name for an inbox queue,
// or the row's topic for the outbox.
func (t *Telemetry) labelValue(row *Row) string {
	if t.names.consumer != "" {
		return t.names.consumer
	}
	return row.Envelope.Topic
}

// Count increments counter for the row's topic or consumer.
func (t *Telemetry) Count(counter telemetry.Counter, row *Row) {
	counter.Add(context.Background(), 1, t.labelValue(row))
}

// recordClaim records the duration of a claim that has just succeeded.
func (t *Telemetry) recordClaim(ctx context.Context, start time.Time) {
	t.Metrics.Claim.Since(ctx, start, t.names.consumer)
}

// recordDelivery records the duration of a delivery that has just returned. After a success, it also records the lag
// since the message became due.
func (t *Telemetry) recordDelivery(row *Row, succeeded bool) {
	// Save reading the clock for each message if no histogram is recorded.
	ctx := context.Background()
	if !t.Metrics.Timed(ctx) {
		return
	}

	label := t.labelValue(row)
	t.Metrics.Publish.Since(ctx, row.deliveringSince, label)
	if succeeded {
		t.Metrics.Lag.Since(ctx, row.dueAt, label)
	}
}

// Span is the span of one delivery. The destination sets its outcome and then ends it.
type Span struct {
	trace.Span
	outcome   string // that of a panic, until the destination sets another
	errorType string // empty after a success
}

// StartSpan starts the span for delivering a row, as a child of the producer's span, which the message's metadata
// identifies.
func (t *Telemetry) StartSpan(ctx context.Context, row *Row) (context.Context, Span) {
	ctx, span := t.tracer.Start(ctx, row.Envelope.Message.Metadata, func() (string, []attribute.KeyValue) {
		return row.Envelope.Topic, t.spanAttributes(row)
	})
	return ctx, Span{Span: span, outcome: "panic", errorType: telemetry.ErrorPanic}
}

// SetSucceeded records that the delivery has succeeded.
func (s *Span) SetSucceeded() {
	s.outcome = "published"
	s.errorType = ""
}

// SetFailed records that the delivery has failed. errorType is the attribute error.type, for which OpenTelemetry's
// conventions require a small set of values.
func (s *Span) SetFailed(errorType string) {
	s.outcome = "failed"
	s.errorType = errorType
}

// Finish ends the span. If no outcome was set, the delivery has panicked or called runtime.Goexit.
func (s *Span) Finish() {
	// Without tracing, or if the span is not sampled, skip building the attributes of its outcome.
	if s.IsRecording() {
		s.SetAttributes(attribute.String("watermill_inbox.outcome", s.outcome))
		if s.errorType != "" {
			telemetry.Fail(s.Span, s.outcome, s.errorType)
		}
	}
	s.End()
}

// spanAttributes returns the span attributes of a row.
func (t *Telemetry) spanAttributes(row *Row) []attribute.KeyValue {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", t.names.messagingSystem),
		attribute.String("messaging.operation.name", t.names.operationName),
		attribute.String("messaging.operation.type", t.names.operationType),
		attribute.String("messaging.destination.name", row.Envelope.Topic),
		attribute.String("messaging.message.id", row.Envelope.Message.UUID),
		attribute.String("watermill_inbox.source", row.Envelope.Source),
		attribute.Int64("watermill_inbox.seq", row.Lease.Seq),
		attribute.Int("watermill_inbox.attempt", row.Attempt),
	}

	if consumer := t.names.consumer; consumer != "" {
		attributes = append(attributes,
			attribute.String("watermill_inbox.consumer", consumer),
			attribute.String("messaging.consumer.group.name", consumer),
		)
	}

	return attributes
}
