package outboxstore

import (
	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// subject holds the names that a forwarder uses in logs, metrics and spans. They differ between the
// outbox and an inbox queue.
type subject struct {
	noun     string // first word of log messages: "Outbox" or "Inbox"
	metrics  string // prefix of metric names
	label    string // metric attribute and log field: "topic" or "consumer"
	consumer string // value of label; if empty, the row's topic is used
	system   string // value of OpenTelemetry's messaging.system attribute
	span     string // operation name; a span is named after the operation and the topic
	kind     trace.SpanKind
}

var ofOutbox = subject{
	noun: "Outbox", metrics: telemetry.Outbox, label: "topic", span: "publish", kind: trace.SpanKindProducer,
}

func ofConsumer(name string) subject {
	return subject{
		noun: "Inbox", metrics: telemetry.Stored, label: "consumer", consumer: name, system: "watermill_inbox", span: "deliver", kind: trace.SpanKindConsumer,
	}
}

// of returns the value that labels a row in metrics and logs: the consumer name for an inbox queue,
// or the row's topic for the outbox.
func (s subject) of(c Claimed) string {
	if s.consumer != "" {
		return s.consumer
	}
	return c.Envelope.Topic
}

// fields returns the given log fields with the consumer added, if there is one.
func (s subject) fields(fields watermill.LogFields) watermill.LogFields {
	if s.consumer == "" {
		return fields
	}
	return watermill.LogFields{s.label: s.consumer}.Add(fields)
}

// attributes returns the span attributes of a row.
func (s subject) attributes(c Claimed) []attribute.KeyValue {
	operation := "send"
	if s.kind == trace.SpanKindConsumer {
		operation = "process"
	}
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", s.system),
		attribute.String("messaging.operation.name", s.span),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", c.Envelope.Topic),
		attribute.String("messaging.message.id", c.Envelope.Message.UUID),
		attribute.String("watermill_inbox.source", c.Envelope.Source),
		attribute.Int64("watermill_inbox.seq", c.Lease.Seq),
		attribute.Int("watermill_inbox.attempt", c.Attempt),
	}
	if s.consumer != "" {
		attributes = append(attributes, attribute.String("watermill_inbox.consumer", s.consumer), attribute.String("messaging.consumer.group.name", s.consumer))
	}
	return attributes
}
