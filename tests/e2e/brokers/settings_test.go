//go:build release

package brokers

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	amqpv2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqpv3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	wmjetstream "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/jetstream"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The warnings depend on unexported fields of other modules, so these tests use the real types.

const (
	noConfirms     = "watermill_amqp_no_confirms"
	quorumHeaders  = "watermill_amqp_quorum_marshaler"
	unsafeAcks     = "kafka_producer_acks_unsafe"
	newestOffset   = "kafka_initial_offset_newest"
	noJetStream    = "nats_jetstream_disabled"
	noManualAck    = "nats_manual_ack_missing"
	reconnectLimit = "nats_reconnects_limited"
	noGroup        = "redis_consumer_group_missing"
)

var (
	quiet     = watermill.NopLogger{}
	unlimited = []nats.Option{nats.MaxReconnects(-1)}
)

func TestUnsafePublishersCauseWarnings(t *testing.T) {
	t.Parallel()

	url := startNATS(t).address
	cluster, _ := startKfake(t)

	expect := func(want ...string) func(message.Publisher, error) {
		return func(publisher message.Publisher, err error) {
			t.Helper()

			require.NoError(t, err)
			defer func() { require.NoError(t, publisher.Close()) }()

			wrapped, err := message.MessageTransformPublisherDecorator(func(*message.Message) {})(publisher)
			require.NoError(t, err)

			outbox := outboxstore.New(testdb.New(t).Work)
			for _, p := range []message.Publisher{publisher, wrapped} {
				forwarding := testlog.New()
				routing := testlog.New()
				deadLettering := testlog.New()
				_, err = outboxstore.NewForwarder(outbox, p, outboxstore.ForwarderConfig{Logger: forwarding})
				isRisk := slices.ContainsFunc(want, func(event string) bool { return event != reconnectLimit })
				require.Equal(t, isRisk, err != nil, err)

				_, err = router.New(router.Config{Outbox: outbox, Publisher: p}, routing)
				require.NoError(t, err)
				_, err = router.New(router.Config{Outbox: outbox, DeadLetter: router.DeadLetter{Topic: "dead", Publisher: p}}, deadLettering)
				require.NoError(t, err)

				for _, log := range []*testlog.Logger{forwarding, routing, deadLettering} {
					assert.Equal(t, len(want), log.Count("error", "WARNING"), log.String())
					for _, event := range want {
						assert.True(t, log.Has("error", event), event)
					}
				}
			}
		}
	}

	for acks, want := range map[sarama.RequiredAcks][]string{sarama.NoResponse: {unsafeAcks}, sarama.WaitForAll: nil} {
		cfg := kafka.DefaultSaramaSyncPublisherConfig()
		cfg.Producer.RequiredAcks = acks
		expect(want...)(kafka.NewPublisher(kafka.PublisherConfig{Brokers: cluster.ListenAddrs(), Marshaler: kafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg}, quiet))
	}

	expect(unsafeAcks)(kafka.NewPublisher(kafka.PublisherConfig{Brokers: cluster.ListenAddrs(), Marshaler: kafka.DefaultMarshaler{}}, quiet))

	core := wmnats.JetStreamConfig{Disabled: true}
	expect()(newNATSPublisher(url, quiet))
	expect(reconnectLimit)(wmnats.NewPublisher(wmnats.PublisherConfig{URL: url}, quiet))
	expect(reconnectLimit)(wmnats.NewPublisher(wmnats.PublisherConfig{URL: url, NatsOptions: []nats.Option{nats.MaxReconnects(-1), nats.NoReconnect()}}, quiet))
	expect(noJetStream, reconnectLimit)(wmnats.NewPublisher(wmnats.PublisherConfig{URL: url, JetStream: core}, quiet))
	expect(noJetStream)(wmnats.NewPublisher(wmnats.PublisherConfig{URL: url, JetStream: core, NatsOptions: unlimited}, quiet))
	expect(reconnectLimit)(wmjetstream.NewPublisher(wmjetstream.PublisherConfig{URL: url}))

	for _, test := range []struct {
		confirm, transactional bool
		want                   []string
	}{{false, false, []string{noConfirms}}, {true, false, nil}, {false, true, nil}} {
		v2 := amqpv2.NewDurablePubSubConfig("", nil)
		v3 := amqpv3.NewDurablePubSubConfig("", nil)
		v2.Publish.ConfirmDelivery = test.confirm
		v2.Publish.Transactional = test.transactional
		v3.Publish.ConfirmDelivery = test.confirm
		v3.Publish.Transactional = test.transactional
		expect(test.want...)(amqpv2.NewPublisherWithConnection(v2, quiet, &amqpv2.ConnectionWrapper{}))
		expect(test.want...)(amqpv3.NewPublisherWithConnection(v3, quiet, &amqpv3.ConnectionWrapper{}))
	}
}

func TestUnsafeSubscribersCauseWarnings(t *testing.T) {
	t.Parallel()

	url := startNATS(t).address

	expect := func(want ...string) func(message.Subscriber, error) {
		return func(subscriber message.Subscriber, err error) {
			t.Helper()

			require.NoError(t, err)
			defer func() { require.NoError(t, subscriber.Close()) }()

			for _, s := range []message.Subscriber{subscriber, struct{ message.Subscriber }{subscriber}} {
				var events []string
				for _, line := range traits.Inspect("orders", 5, s).Warnings {
					events = append(events, line.Name())
				}
				assert.ElementsMatch(t, want, events)
			}
		}
	}

	onJetStream := func(options ...nats.SubOpt) (message.Subscriber, error) {
		return wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url, NatsOptions: unlimited, JetStream: wmnats.JetStreamConfig{SubscribeOptions: options}}, quiet)
	}
	expect()(newNATSSubscriber(url, billing, time.Minute, quiet))
	expect()(onJetStream(nats.AckWait(time.Minute), nats.DeliverAll(), nats.ManualAck()))
	expect(noManualAck)(onJetStream(nats.AckWait(time.Minute), nats.AckExplicit(), nil))
	expect(noManualAck, reconnectLimit)(wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url}, quiet))
	expect(noJetStream)(wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url, NatsOptions: unlimited, JetStream: wmnats.JetStreamConfig{Disabled: true}}, quiet))
	expect(reconnectLimit)(wmjetstream.NewSubscriber(wmjetstream.SubscriberConfig{Conn: natsConnection(t, url)}))

	url = servicetest.AMQPURL(t)
	quorum := map[string]any{"x-queue-type": "quorum"}
	v2 := amqpv2.NewDurableQueueConfig(url)
	v3 := amqpv3.NewDurableQueueConfig(url)
	expect()(newAMQPSubscriber(url, billing, guardAMQP(quiet)))
	expect()(amqpv3.NewSubscriber(v3, guardAMQP(quiet)))
	v2.Queue.Arguments = quorum
	v3.Queue.Arguments = quorum
	expect(quorumHeaders)(amqpv2.NewSubscriber(v2, guardAMQP(quiet)))
	expect(quorumHeaders)(amqpv3.NewSubscriber(v3, guardAMQP(quiet)))

	// These subscribers connect only when they subscribe.
	cluster, _ := startKfake(t)
	expect()(newKafkaSubscriber(cluster.ListenAddrs(), billing, time.Minute, quiet))
	expect(newestOffset)(kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: cluster.ListenAddrs(), Unmarshaler: kafka.DefaultMarshaler{}, ConsumerGroup: billing}, quiet))
	options, err := redis.ParseURL(servicetest.RedisURL(t))
	require.NoError(t, err)

	expect()(newRedisSubscriber(*options, billing, time.Minute, quiet))
	expect(noGroup)(redisstream.NewSubscriber(redisstream.SubscriberConfig{Client: redis.NewClient(options)}, quiet))
}

func TestRouterLogsTheWarningsOfASubscriber(t *testing.T) {
	t.Parallel()

	url := startNATS(t).address
	log := testlog.New()
	subscriber, err := wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url, JetStream: wmnats.JetStreamConfig{AutoProvision: true}}, quiet)
	require.NoError(t, err)

	r, err := router.New(router.Config{Inbox: inboxstore.New(testdb.New(t).Work)}, log)
	require.NoError(t, err)
	r.AddConsumerHandler(billing, "orders", subscriber, func(*message.Message) error { return nil })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	err = r.Run(ctx)

	require.ErrorContains(t, err, "rejects "+noManualAck)
	assert.Equal(t, 1, log.Count("error", noManualAck, billing), log.String())
}
