package router

import "github.com/watermill-inbox/watermill-inbox/internal/broker"

// KafkaSettings returns the settings of the handler's subscriber, if it consumes from Kafka. Package tracing
// derives a span's consumer group and tombstone flag from them.
func (h *handler) KafkaSettings() broker.KafkaSettings { return h.plan.transport.Kafka }
