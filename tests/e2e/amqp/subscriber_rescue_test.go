package amqp_test

import (
	"context"
	"fmt"
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// crash takes the first n messages of a queue and returns them by closing the channel.
func crash(t *testing.T, url, queue string, n int) {
	channel := bare(t, url)
	watcher := bare(t, url)
	before := ready(t, watcher, queue)

	for range n {
		_, found, err := channel.Get(queue, false)
		require.NoError(t, err)
		require.True(t, found)
	}

	require.NoError(t, channel.Close())
	awaitReady(t, watcher, queue, before)
}

// asRouter returns a context for Subscribe that accepts a rescue. done is closed when it has ended.
func asRouter(ctx context.Context, possible bool) (_ context.Context, done <-chan struct{}) {
	ended, end := context.WithCancel(context.Background())
	return broker.WithHandshake(ctx, &broker.Handshake{
		OnDecoder: func(broker.Decoder) bool { return false },
		OnRescue: func() *broker.Rescue {
			return &broker.Rescue{CanStore: func(context.Context) bool { return possible }, EndScan: end}
		},
	}), ended.Done()
}

// A23: messages that have used half of the delivery limit are delivered first, for a rescue. Their
// acks do not cover an earlier message that waits for its handler.
func TestA23_MessagesNearTheLimitAreRescued(t *testing.T) {
	cfg := queueConfig(t)
	channel, queue := quorum(t, &cfg, 4)
	fill(t, channel, queue, 4)
	first, _, err := channel.Get(queue, false)
	require.NoError(t, err)

	second := bare(t, cfg.Connection.AmqpURI)
	crash(t, cfg.Connection.AmqpURI, queue, 2)

	for range 2 { // m1 and m2 are returned a second time, after m0 is returned once
		_, _, err = second.Get(queue, false)
		require.NoError(t, err)
	}

	require.NoError(t, first.Reject(true))
	awaitReady(t, channel, queue, 2)
	require.NoError(t, second.Close())
	awaitReady(t, channel, queue, 4)

	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	ctx, done := asRouter(t.Context(), true)
	in, err := s.Subscribe(ctx, queue)
	require.NoError(t, err)

	rescued := []*message.Message{nextDelivery(t, in), nextDelivery(t, in)}
	for _, msg := range rescued {
		require.Contains(t, []string{"m1", "m2"}, msg.UUID)
		require.True(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
		msg.Ack()
	}

	<-done

	for _, id := range []string{"m0", "m3"} {
		msg := nextDelivery(t, in)
		require.Equal(t, id, msg.UUID)
		require.False(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
		s.GiveBack(msg)
	}

	require.NoError(t, s.Close())
	awaitReady(t, channel, queue, 2)
}

func TestA23_RescueSettings(t *testing.T) {
	for name, c := range map[string]struct {
		limit             int
		exchange, noInbox bool
		rescued, warned   bool
	}{
		"limit by policy":      {limit: 2, rescued: true},
		"limit is far":         {limit: 100},
		"left to the broker":   {limit: -1},
		"dead-letter exchange": {limit: 2, exchange: true},
		"no inbox":             {limit: 2, noInbox: true, warned: true},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := queueConfig(t)
			log := testlog.New()
			channel, queue := quorum(t, &cfg, 20)
			fill(t, channel, queue, 1)
			crash(t, cfg.Connection.AmqpURI, queue, 1)
			cfg.TopologyBuilder = (rabbitmq.ExistingTopology{})

			if c.exchange {
				cfg.Queue.Arguments["x-dead-letter-exchange"] = "dead"
			}

			s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, DeliveryLimit: c.limit}, log)
			require.NoError(t, err)
			ctx, done := asRouter(t.Context(), !c.noInbox)
			in, err := s.Subscribe(ctx, queue)
			require.NoError(t, err)

			msg := nextDelivery(t, in)
			require.Equal(t, c.rescued, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
			require.Equal(t, c.warned, log.Has("error", "WARNING: the broker may soon drop messages"))

			msg.Ack()
			<-done
			require.NoError(t, s.Close())
		})
	}
}

func TestA23_UnsafeQueueArgumentsAreWarnedOf(t *testing.T) {
	const keyed = 8 // cases with this in-flight limit have ordering keys
	channel := bare(t, queueConfig(t).Connection.AmqpURI)
	queue := topic()
	declare(t, channel, queue)

	for i, c := range []struct {
		arguments amqp.Table
		inFlight  int
		event     string
	}{
		{amqp.Table{"x-queue-type": "quorum"}, 0, "rabbitmq_default_delivery_limit"},
		{amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1000000}, 1, ""},
		{amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "dead"}, 0, ""},
		{amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": -1}, 1, "rabbitmq_unlimited_queue_reorders"},
		{amqp.Table{"x-delivery-limit": -1, "x-dead-letter-exchange": "dead"}, 2, ""},
		{amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 1000}, 1, "rabbitmq_delayed_retry_reorders"},
		{amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 1000}, 2, ""},
		{amqp.Table{"x-delayed-retry-type": "disabled"}, 1, ""},
		{amqp.Table{"x-delivery-limit": -1}, keyed, "rabbitmq_unlimited_queue_reorders"},
		{amqp.Table{"x-delayed-retry-type": "all"}, keyed, "rabbitmq_delayed_retry_reorders"},
	} {
		cfg := queueConfig(t)
		log := testlog.New()
		cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
		cfg.Queue.Arguments = c.arguments
		s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, InFlight: c.inFlight}, log)
		require.NoError(t, err)

		handshake := &broker.Handshake{OnDecoder: func(broker.Decoder) bool { return false }}
		if c.inFlight == keyed {
			handshake.OnKeyOrder = func() broker.KeyFunc { return func(*message.Message) string { return "key" } }
		}

		_, err = s.Subscribe(broker.WithHandshake(t.Context(), handshake), queue)
		require.NoError(t, err)
		require.NoError(t, s.Close())
		require.Equal(t, c.event != "", log.Has("error", "WARNING", c.event), "case %d: %s", i, log)
		require.False(t, s.DeadLetters(5), "case %d: a negative limit is no limit", i)
	}
}

// B13: a single active consumer that stops returns its message before the standby gets the next one.
func TestB13_CleanStopOfASingleActiveConsumerKeepsTheOrder(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			const stops = 5
			cfg := queueConfig(t)
			cfg.Queue.Arguments = amqp.Table{"x-queue-type": kind, "x-single-active-consumer": true, "x-delivery-limit": int64(20)}
			if kind == "classic" {
				delete(cfg.Queue.Arguments, "x-delivery-limit")
			}

			channel := bare(t, cfg.Connection.AmqpURI)
			queue := topic()
			active, in := subscribeInOrder(t, cfg, queue)
			t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

			fill(t, channel, queue, stops+2)

			for i := range stops {
				standby, next := subscribeInOrder(t, cfg, queue)
				msg := nextDelivery(t, in)
				require.Equal(t, fmt.Sprint("m", i), msg.UUID)

				msg.Ack()
				if i%2 == 0 { // otherwise the next message is only prefetched
					active.GiveBack(nextDelivery(t, in))
				}

				require.NoError(t, active.Close())
				active = standby
				in = next
			}
		})
	}
}

func subscribeInOrder(t *testing.T, cfg wmamqp.Config, queue string) (*rabbitmq.Subscriber, <-chan *message.Message) {
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 1})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	return s, in
}
