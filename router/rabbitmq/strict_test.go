package rabbitmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func strictRouter(t *testing.T, accepted ...string) *router.Router {
	r, err := router.New(router.Config{
		Inbox: inboxstore.NewMemory(uow.NewMemory()), Strict: true, AcceptWarnings: accepted,
		Accepted: inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond}, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}},
	}, nil)
	require.NoError(t, err)
	return r
}

// A failed startup must not use up the delivery limit that it warns of.
func TestStrictRejectsAQueueWithoutConsumingIt(t *testing.T) {
	cfg, queue := rabbitmq.SubscriberConfig{Config: queueConfig(t)}, topic()
	channel := bare(t, cfg.Connection.AmqpURI)
	declare(t, channel, queue)
	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{MessageId: "1"}))
	require.Eventually(t, func() bool { return ready(t, channel, queue) == 1 }, wait, 5*time.Millisecond)
	cfg.TopologyBuilder, cfg.Queue.Arguments = rabbitmq.ExistingTopology{}, amqp.Table{"x-queue-type": "quorum"}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()

	r := strictRouter(t)
	r.AddConsumerHandler("mail", queue, newSubscriber(t, cfg), func(*message.Message) error { return nil })
	addCommandHandler(t, r, queue, newSubscriber(t, cfg), func(*message.Message) error { return nil })
	err := r.Run(ctx)
	require.ErrorContains(t, err, "rabbitmq_default_delivery_limit")
	require.ErrorContains(t, err, "rabbitmq_queue_shared")
	delivery, found, err := channel.Get(queue, true)
	require.NoError(t, err)
	require.True(t, found)
	require.False(t, delivery.Redelivered)

	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{MessageId: "2"}))
	r = strictRouter(t, "rabbitmq_default_delivery_limit")
	r.AddConsumerHandler("mail", queue, newSubscriber(t, cfg), func(*message.Message) error { go r.Close(); return nil })
	require.NoError(t, r.Run(ctx))
	require.NoError(t, ctx.Err())
}

func TestStrictRetriesFromTheInboxIfTheOrderingKeyChanges(t *testing.T) {
	q := newKeyedQueue(t, nil)
	q.publish("a0")
	r, handled := strictRouter(t), make(chan bool, 1)
	r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(msg *message.Message) { msg.Metadata.Set("key", "a") }))
	var failure error
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err != nil {
				failure = err
			}
			return produced, err
		}
	})
	cfg := router.SubscriberConfig{OrderingKey: func(msg *message.Message) string { return msg.Metadata.Get("key") }}
	r.AddConsumerHandler("billing", q.name, router.Configure(newSubscriber(t, q.cfg), cfg), func(*message.Message) error { handled <- true; return nil })
	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(t.Context()) }()
	receive(t, handled)
	require.NoError(t, r.Close())
	require.NoError(t, receive(t, stopped))
	require.ErrorContains(t, failure, "Config.Strict rejects ordering_key_changed")
}
