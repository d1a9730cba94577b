//go:build extended

package kafka_test

import (
	"testing"

	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// Strict rejects a handler's own publisher only if it differs from the outbox's.
func TestA27_KafkaPublishersDifferByTheirBrokers(t *testing.T) {
	t.Parallel()

	first := kafkatest.NewFake(t, 1)
	second := kafkatest.NewFake(t, 1)
	for name, open := range map[string]func(*kafkatest.Topic) message.Publisher{
		"native": func(topic *kafkatest.Topic) message.Publisher { return pubOpen(t, topic, kafka.PublisherConfig{}) },
		"watermill-kafka": func(topic *kafkatest.Topic) message.Publisher {
			p, err := wmkafka.NewPublisher(wmkafka.PublisherConfig{Brokers: topic.Brokers, Marshaler: wmkafka.DefaultMarshaler{}}, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, p.Close()) })
			return p
		},
	} {
		require.False(t, introspect.PublishersDiffer(open(first), open(first), "orders"), name)
		require.True(t, introspect.PublishersDiffer(open(first), open(second), "orders"), name)
	}
}
