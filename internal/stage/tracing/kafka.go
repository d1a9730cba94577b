package tracing

import (
	"cmp"

	"go.opentelemetry.io/otel/attribute"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// kafkaSettingsProvider is implemented by package router's object for a handler.
type kafkaSettingsProvider interface {
	KafkaSettings() broker.KafkaSettings
}

// appendKafkaAttributes adds the span attributes for a delivery to a handler that consumes from Kafka. It omits those
// whose values are unknown.
func appendKafkaAttributes(attributes []attribute.KeyValue, d *delivery.Delivery) []attribute.KeyValue {
	// The inbox also delivers messages that do not come from the topic: those that were stored with Accept, and the
	// retries from a broker that the handler used earlier.
	if d.Stored != nil {
		comesFromTopic := d.Stored.Broker && d.Stored.KafkaValues != ""
		if !comesFromTopic {
			return attributes
		}
	}

	// There are two sources. Package kafka describes each message that it delivers, also without package router. The
	// router knows the subscriber's settings, which also cover a retry from the inbox, and watermill-kafka.
	delivered := delivery.BrokerInfoIn(d)
	var settings broker.KafkaSettings
	if h, ok := d.Handler.(kafkaSettingsProvider); ok {
		settings = h.KafkaSettings()
	}

	if group := cmp.Or(delivered.ConsumerGroup, settings.ConsumerGroup); group != "" {
		attributes = append(attributes, attribute.String(consumerGroupAttribute, group))
	}

	wasEdited := d.Stored != nil && d.Stored.Edited
	payloadShowsTombstone := settings.NilPayloadIsTombstone && !wasEdited && d.Original.Payload == nil
	described := telemetry.KafkaRecord{IsTombstone: delivered.IsTombstone || payloadShowsTombstone}

	record := introspect.RecordIn(d)
	if record == nil {
		record = introspect.WatermillRecord(d.Context)
	}
	if record != nil { // a wrapper can have replaced the message's context
		described.HasPosition = true
		described.Partition = record.Partition
		described.Offset = record.Offset
	}

	return described.AppendTo(attributes)
}
