package broker

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// KafkaSettings holds the settings of a Kafka subscriber that spans need. Unlike the context of a broker's message, they
// are also available for a retry from the inbox.
type KafkaSettings struct {
	// ConsumerGroup is empty if the subscriber has no group, or if the group is unknown.
	ConsumerGroup string
	// NilPayloadIsTombstone is set if a message's payload is known to be its record's unchanged value.
	NilPayloadIsTombstone bool
}

// DescribeKafka returns the value for the [Described] that s, a Kafka subscriber, embeds. The value refers to s, so that
// [Inspect] can tell s from a wrapper that has inherited the embedded field. A copy of s therefore needs a new value.
func DescribeKafka(s message.Subscriber, settings KafkaSettings) Described {
	return Described{subscriber: s, kafka: settings}
}

// applyKafkaSettings stores the settings of a watermill-kafka subscriber in t. If they are unreadable, spans only lack
// some attributes, so no warning is added.
func (t *Traits) applyKafkaSettings(subscriber message.Subscriber) {
	if group, hasDefaultMarshaler, err := introspect.KafkaSubscriber(subscriber); err == nil {
		t.Kafka = KafkaSettings{ConsumerGroup: group, NilPayloadIsTombstone: hasDefaultMarshaler}
	}
}
