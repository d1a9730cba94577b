package amqpv3_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq/amqpv3"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const wait = 30 * time.Second

// These types cover the methods that v3 and package rabbitmq have in common.
type (
	subscriber interface {
		message.Subscriber
		message.SubscribeInitializer
	}
	side struct {
		subscriber
		message.Publisher
	}
)

// sides returns a publisher and subscriber for cfg from v3 (theirs) and from package rabbitmq (ours).
func sides(t *testing.T, cfg v3.Config) (theirs, ours side) {
	cfg.Publish.ConfirmDelivery = true
	var err error
	theirs.subscriber, err = v3.NewSubscriber(cfg, watermill.NopLogger{})
	require.NoError(t, err)

	theirs.Publisher, err = v3.NewPublisher(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	ours.subscriber, err = rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: amqpv3.Config(cfg)}, nil)
	require.NoError(t, err)

	ours.Publisher, err = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: amqpv3.Config(cfg)}, nil)
	require.NoError(t, err)

	for _, s := range []side{theirs, ours} {
		t.Cleanup(func() {
			require.NoError(t, s.subscriber.Close())
			require.NoError(t, s.Publisher.Close())
		})
	}

	return theirs, ours
}

// remove deletes the queues and exchanges when the test ends.
func remove(t *testing.T, url string, queues, exchanges []string) {
	t.Cleanup(func() {
		conn, err := amqp.Dial(url)
		require.NoError(t, err)
		defer conn.Close()

		channel, err := conn.Channel()
		require.NoError(t, err)

		for _, name := range queues {
			_, err := channel.QueueDelete(name, false, false, false)
			require.NoError(t, err)
		}

		for _, name := range exchanges {
			require.NoError(t, channel.ExchangeDelete(name, false, false))
		}
	})
}

// A13, A14: v3 and package rabbitmq declare compatible queues and exchanges, in either order. Each can read the
// other's messages.
func TestA13_A14_BesideWatermillAMQPv3(t *testing.T) {
	url := servicetest.AMQPURL(t)
	name := func() string { return "v3_" + strings.ToLower(watermill.NewULID()) }
	exchanges := func(names ...string) []string { return names }
	for test, configure := range map[string]func(topic string) (cfg v3.Config, queue string, exchanges []string){
		"queue": func(topic string) (v3.Config, string, []string) {
			return v3.NewDurableQueueConfig(url), topic, nil
		},
		"fan-out": func(topic string) (v3.Config, string, []string) {
			return v3.NewDurablePubSubConfig(url, v3.GenerateQueueNameTopicNameWithSuffix("billing")), topic + "_billing", exchanges(topic)
		},
		"topic exchange": func(topic string) (v3.Config, string, []string) {
			return v3.NewDurableTopicConfig(url, topic+"_exchange", topic+"_queue"), topic + "_queue", exchanges(topic + "_exchange")
		},
		"quorum queue with dead letters": func(topic string) (v3.Config, string, []string) {
			cfg := v3.NewDurableQueueConfig(url)
			cfg.Queue.Arguments = amqp.Table{
				"x-queue-type": "quorum", "x-delivery-limit": int64(20), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
			}
			return cfg, topic, nil
		},
		"correlating marshaler": func(topic string) (v3.Config, string, []string) {
			cfg := v3.NewDurableQueueConfig(url)
			cfg.Marshaler = v3.CorrelatingMarshaler{}
			return cfg, topic, nil
		},
	} {
		for _, first := range []string{"theirs", "ours"} {
			t.Run(test+", "+first+" first", func(t *testing.T) {
				topic := name()
				cfg, queue, declared := configure(topic)
				theirs, ours := sides(t, cfg)
				remove(t, url, []string{queue}, declared)

				order := []side{theirs, ours}
				if first == "ours" {
					order = []side{ours, theirs}
				}

				for _, s := range order {
					require.NoError(t, s.SubscribeInitialize(topic))
				}

				for _, way := range []struct{ from, to side }{{theirs, ours}, {ours, theirs}} {
					sent := message.NewMessage(watermill.NewUUID(), []byte(`{"id":1}`))
					sent.Metadata.Set("tenant", "blue")
					require.NoError(t, way.from.Publish(topic, sent))
					in, err := way.to.Subscribe(t.Context(), topic)
					require.NoError(t, err)

					got := testutil.Receive(t, "the sent message", in, testutil.Within(wait))
					require.Equal(t, sent.UUID, got.UUID)
					require.Equal(t, sent.Payload, got.Payload)
					require.Equal(t, "blue", got.Metadata.Get("tenant"))
					require.True(t, got.Ack())
					require.NoError(t, way.to.subscriber.Close())
				}
			})
		}
	}
}

// A13: topics that share a queue are each bound with their own routing key. The queue name is not used as a routing key.
func TestA13_SeveralTopicsHaveOneQueue(t *testing.T) {
	url := servicetest.AMQPURL(t)
	name := "v3_" + strings.ToLower(watermill.NewULID())
	_, ours := sides(t, v3.NewDurableTopicConfig(url, name, name))
	remove(t, url, []string{name}, []string{name})
	require.NoError(t, ours.SubscribeInitialize("orders.*"))
	in, err := ours.Subscribe(t.Context(), "refunds")
	require.NoError(t, err)

	for _, topic := range []string{"orders.placed", "refunds"} {
		require.NoError(t, ours.Publish(topic, message.NewMessage(topic, nil)))
		got := testutil.Receive(t, "the routed message", in, testutil.Within(wait))
		require.Equal(t, topic, got.UUID)
		got.Ack()
	}

	require.ErrorIs(t, ours.Publish(name, message.NewMessage("m", nil)), rabbitmq.ErrUnroutable)
}

// A4: v3.IsMessageRedelivered works for deliveries of package rabbitmq. A redelivery flag set by the producer is
// ignored, and the flag is not republished.
func TestA4_MarkOfARedelivery(t *testing.T) {
	url := servicetest.AMQPURL(t)
	topic := "v3_" + strings.ToLower(watermill.NewULID())
	theirs, ours := sides(t, v3.NewDurableQueueConfig(url))
	remove(t, url, []string{topic}, nil)
	in, err := ours.Subscribe(t.Context(), topic)
	require.NoError(t, err)

	marked := message.NewMessage("m", nil)
	marked.Metadata.Set(v3.MetadataRedeliveredKey, "true")
	require.NoError(t, theirs.Publish(topic, marked))
	first := testutil.Receive(t, "the first delivery", in, testutil.Within(wait))
	require.False(t, v3.IsMessageRedelivered(first))

	first.Nack()
	again := testutil.Receive(t, "the redelivery", in, testutil.Within(wait))
	require.True(t, v3.IsMessageRedelivered(again))

	again.Ack()
	require.NoError(t, ours.subscriber.Close())

	require.NoError(t, ours.Publish(topic, again.Copy()))
	in, err = theirs.Subscribe(t.Context(), topic)
	require.NoError(t, err)

	next := testutil.Receive(t, "the next message", in, testutil.Within(wait))
	require.False(t, v3.IsMessageRedelivered(next))

	next.Ack()
}
