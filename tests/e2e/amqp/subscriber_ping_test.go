package amqp_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

func awaitPing(t *testing.T, s *rabbitmq.Subscriber, succeeds bool) {
	t.Helper()

	testutil.EventuallyNoError(t, "the expected result of Ping", func() error {
		err := s.Ping(t.Context())
		if succeeds {
			return err
		}
		if err == nil {
			return errors.New("it still succeeds")
		}
		return nil
	}, promptly, testutil.Every(time.Millisecond))
}

func TestA25_SubscriberPingFollowsTheConnection(t *testing.T) {
	url := servicetest.AMQPURL(t)
	queue := topic()
	declare(t, bare(t, url), queue)
	proxy, through := proxytest.NewURL(t, url)
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(through), InFlight: 2})

	proxy.Cut()
	require.ErrorIs(t, s.Ping(t.Context()), rabbitmq.ErrConnection, "without subscriptions, Ping connects")

	proxy.Restore(t)
	awaitPing(t, s, true)

	require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: queueConfig(t)}).Publish(queue, messages(4)...))
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	nextDelivery(t, in) // the consumer now waits to deliver the next message
	require.NoError(t, s.Ping(t.Context()))
	proxy.Cut()
	awaitPing(t, s, false)
	require.ErrorContains(t, s.Ping(t.Context()), queue)

	go func() {
		for msg := range in {
			msg.Ack()
		}
	}()

	proxy.Restore(t)
	awaitPing(t, s, true)
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Ping(t.Context()), rabbitmq.ErrClosed)
}

func TestA25_SubscriberPingNeedsEveryQueue(t *testing.T) {
	cfg := queueConfig(t)
	queue := topic()
	channel := bare(t, cfg.Connection.AmqpURI)
	declare(t, channel, queue)
	cfg.TopologyBuilder = existingTopology{}
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	_, err := s.Subscribe(ctx, queue)
	require.NoError(t, err)

	remove := func() {
		_, err := channel.QueueDelete(queue, false, false, false)
		require.NoError(t, err)
		awaitPing(t, s, false)
	}

	remove()
	declare(t, channel, queue)
	awaitPing(t, s, true)
	remove()
	cancel()
	require.NoError(t, s.Ping(t.Context()), "a canceled subscription is not checked")
}

// existingTopology declares nothing, so a deleted queue stays missing.
type existingTopology struct{ wmamqp.TopologyBuilder }

func (existingTopology) BuildTopology(*amqp.Channel, string, string, wmamqp.Config, watermill.LoggerAdapter) error {
	return nil
}
