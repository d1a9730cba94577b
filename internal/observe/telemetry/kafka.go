package telemetry

import (
	"context"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// SystemKafka is the value of the attribute messaging.system for Kafka.
const SystemKafka = "kafka"

// KafkaRecord holds what a span says about a Kafka record.
//
// # Kafka spans
//
// If "messaging.system" is kafka, spans have the following attributes, whose names start with
// "messaging.". An attribute is absent if its value is unknown.
//
//	Attribute                | On "process"                    | On "publish"
//	consumer.group.name      | The subscriber's ConsumerGroup  | Absent
//	destination.partition.id | The record's partition          | Set once Kafka has acknowledged the record
//	kafka.offset             | The record's offset             | Set once Kafka has acknowledged the record
//	kafka.message.tombstone  | true if the record has no value | true if the record has no value
//
// A retry from the inbox has the attributes of its record. A message that was stored with Accept has
// none of them. Kafka's "process" spans have the consumer's name in "watermill_inbox.consumer". For
// other systems, that name is in "messaging.consumer.group.name".
//
// A custom Unmarshaler can change a payload, so its retries are not marked as tombstones. Neither is
// an edited message.
//
// With watermill-kafka, the group needs package router, and the tombstone also needs DefaultMarshaler.
// Its "publish" spans have none of the attributes.
type KafkaRecord struct {
	HasPosition bool // Partition and Offset are known
	Partition   int32
	Offset      int64
	IsTombstone bool
}

// AppendTo returns attributes with those of the record added.
func (r KafkaRecord) AppendTo(attributes []attribute.KeyValue) []attribute.KeyValue {
	if r.HasPosition {
		attributes = append(attributes,
			attribute.String("messaging.destination.partition.id", strconv.Itoa(int(r.Partition))),
			attribute.Int64("messaging.kafka.offset", r.Offset),
		)
	}

	// The conventions ask for this attribute only if it is true.
	if r.IsTombstone {
		attributes = append(attributes, attribute.Bool("messaging.kafka.message.tombstone", true))
	}

	return attributes
}

// publishSpan is the forwarder's span for one outbox message.
//
// It travels in the message's context, because the application can wrap the publisher. The context's current span is
// no substitute: if a handler calls a publisher directly, that span describes the record that the handler consumes.
type publishSpan struct {
	span      trace.Span
	topic     string
	messageID string
}

type publishSpanKey struct{}

// WithPublishSpan returns a context through which [DescribePublishedRecord] finds span, the span for publishing the
// message with this topic and ID.
func WithPublishSpan(ctx context.Context, span trace.Span, topic, messageID string) context.Context {
	return context.WithValue(ctx, publishSpanKey{}, publishSpan{span: span, topic: topic, messageID: messageID})
}

// DescribePublishedRecord adds the attributes of r to the span from [WithPublishSpan]. It does nothing if ctx has no
// such span, or if the span names another topic or message, as when a wrapper publishes a copy to a second topic.
func DescribePublishedRecord(ctx context.Context, topic, messageID string, r KafkaRecord) {
	p, found := ctx.Value(publishSpanKey{}).(publishSpan)
	if found && p.topic == topic && p.messageID == messageID {
		p.span.SetAttributes(r.AppendTo(nil)...)
	}
}
