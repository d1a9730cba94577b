//go:build extended

package amqp_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

var unprotected = router.SubscriberConfig{EnableInbox: router.Off}

// startupError returns the error of a failed startup, or nil after it has started and stopped r.
func startupError(t *testing.T, r *router.Router) error {
	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(t.Context()) }()

	select {
	case err := <-stopped:
		require.Error(t, err)
		return err
	case <-r.Running():
		require.NoError(t, r.Close())
		return testutil.Receive(t, "the router's end", stopped, promptly)
	}
}

// quorumConfig describes an existing queue as a quorum queue without a delivery limit.
func quorumConfig(t *testing.T) (cfg rabbitmq.SubscriberConfig, queue string) {
	cfg = rabbitmq.SubscriberConfig{Config: queueConfig(t)}
	queue = topic()
	declare(t, bare(t, cfg.Connection.AmqpURI), queue)
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
	cfg.Queue.Arguments = amqp.Table{"x-queue-type": "quorum"}
	return cfg, queue
}

func ignore(*message.Message) error { return nil }

func TestA27_DefaultDeliveryLimitNeedsTheInbox(t *testing.T) {
	for name, c := range map[string]struct {
		cfg       router.SubscriberConfig
		protected bool
	}{
		"inbox":              {protected: true},
		"inbox off":          {cfg: unprotected},
		"no stored messages": {cfg: router.SubscriberConfig{EnableAccepted: router.Off}},
	} {
		for _, embedded := range []bool{false, true} {
			cfg, queue := quorumConfig(t)
			r := strictRouter(t, "inbox_off_for_broker", "retry_pauses_ignored")

			s := message.Subscriber(newSubscriber(t, cfg))
			if !c.protected {
				s = router.Configure(s, c.cfg)
			}

			if embedded {
				addCommandHandler(t, r, queue, s, ignore)
			} else {
				r.AddConsumerHandler("mail", queue, s, ignore)
			}

			if err := startupError(t, r); c.protected {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, "rabbitmq_default_delivery_limit", name)
			}
		}
	}
}

func TestSubscriberAcceptsAWarningAboutItsQueue(t *testing.T) {
	accepts := router.SubscriberConfig{EnableInbox: router.Off, AcceptWarnings: []string{"rabbitmq_default_delivery_limit"}}
	cfg, report := quorumConfig(t)
	_, payment := quorumConfig(t)
	r := strictRouter(t, "inbox_off_for_broker")
	r.AddConsumerHandler("report", report, router.Configure(newSubscriber(t, cfg), accepts), ignore)
	r.AddConsumerHandler("payment", payment, router.Configure(newSubscriber(t, cfg), unprotected), ignore)

	err := startupError(t, r)
	require.ErrorContains(t, err, "rejects rabbitmq_default_delivery_limit")
	require.ErrorContains(t, err, `queue="`+payment)
	require.NotContains(t, err.Error(), report)
}

func TestEveryHandlerMustAcceptASharedQueue(t *testing.T) {
	cfg, queue := quorumConfig(t)
	accepts := router.SubscriberConfig{AcceptWarnings: []string{"queue_shared"}}
	start := func(second router.SubscriberConfig) error {
		r := strictRouter(t)
		r.AddConsumerHandler("first", queue, router.Configure(newSubscriber(t, cfg), accepts), ignore)
		r.AddConsumerHandler("second", queue, router.Configure(newSubscriber(t, cfg), second), ignore)
		return startupError(t, r)
	}

	for range 20 { // Watermill starts the handlers in random order
		require.ErrorContains(t, start(router.SubscriberConfig{}), "queue_shared")
	}

	require.NoError(t, start(accepts))
}

// A failed startup must not use up the delivery limit that it warns of.
func TestStrictRejectsAQueueWithoutConsumingIt(t *testing.T) {
	cfg := rabbitmq.SubscriberConfig{Config: queueConfig(t)}
	queue := topic()
	channel := bare(t, cfg.Connection.AmqpURI)
	declare(t, channel, queue)

	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{MessageId: "1"}))
	awaitReady(t, channel, queue, 1)

	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}
	cfg.Queue.Arguments = amqp.Table{"x-queue-type": "quorum"}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()

	r := strictRouter(t)
	r.AddConsumerHandler("mail", queue, router.Configure(newSubscriber(t, cfg), unprotected), func(*message.Message) error { return nil })
	addCommandHandler(t, r, queue, router.Configure(newSubscriber(t, cfg), unprotected), func(*message.Message) error { return nil })
	err := r.Run(ctx)
	require.ErrorContains(t, err, "rabbitmq_default_delivery_limit")

	delivery, found, err := channel.Get(queue, true)
	require.NoError(t, err)
	require.True(t, found)
	require.False(t, delivery.Redelivered)

	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{MessageId: "2"}))
	r = strictRouter(t, "rabbitmq_default_delivery_limit", "inbox_off_for_broker")
	r.AddConsumerHandler("mail", queue, router.Configure(newSubscriber(t, cfg), unprotected), func(*message.Message) error { go r.Close(); return nil })
	require.NoError(t, r.Run(ctx))
	require.NoError(t, ctx.Err())
}

func TestA27_SharedQueueIsRejectedOnlyForDifferentConsumers(t *testing.T) {
	newRouter := func(t *testing.T, inbox router.Switch) *router.Router {
		r, err := router.New(router.Config{Inbox: inboxstore.New(testdb.New(t).Work), EnableInbox: inbox}, testlog.New())
		require.NoError(t, err)
		return r
	}

	t.Run("two handlers", func(t *testing.T) {
		cfg, queue := quorumConfig(t)
		r := newRouter(t, router.On)
		r.AddConsumerHandler("shipping", queue, newSubscriber(t, cfg), ignore)
		addCommandHandler(t, r, queue, newSubscriber(t, cfg), ignore)

		require.ErrorContains(t, startupError(t, r), "rejects queue_shared")
	})

	t.Run("workers without an inbox", func(t *testing.T) {
		cfg := rabbitmq.SubscriberConfig{Config: queueConfig(t)}
		queue := topic()
		r := newRouter(t, router.Off)
		r.AddConsumerHandler("worker-1", queue, newSubscriber(t, cfg), ignore)
		r.AddConsumerHandler("worker-2", queue, newSubscriber(t, cfg), ignore)

		require.NoError(t, startupError(t, r))
	})

	t.Run("watermill-amqp", func(t *testing.T) {
		start := func(inbox router.Switch, topics ...string) error {
			subscriber, err := wmamqp.NewSubscriber(queueConfig(t), watermill.NopLogger{})
			require.NoError(t, err)

			r := newRouter(t, inbox)
			r.AddConsumerHandler("billing", topics[0], subscriber, ignore)
			r.Router.AddNoPublisherHandler("shipping", topics[1], struct{ message.Subscriber }{subscriber}, ignore)
			return startupError(t, r)
		}
		queue := topic()

		require.ErrorContains(t, start(router.On, queue, queue), "rejects queue_shared")
		require.NoError(t, start(router.Off, queue, queue))
		require.NoError(t, start(router.On, queue, topic()))
	})

	t.Run("two routers", func(t *testing.T) {
		cfg, queue := quorumConfig(t)
		withHandler := func(name string) *router.Router {
			r := newRouter(t, router.On)
			r.AddConsumerHandler(name, queue, newSubscriber(t, cfg), ignore)
			return r
		}
		testutil.Run(t, withHandler("billing"))

		require.NoError(t, startupError(t, withHandler("billing")), "a replica")
		require.ErrorContains(t, startupError(t, withHandler("shipping")), "rejects queue_shared")
	})
}
