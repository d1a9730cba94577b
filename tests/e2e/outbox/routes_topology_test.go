package outbox_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A cqrs service often sends commands to queues and events to exchanges, which needs two publishers.
func TestA27_PublisherWithAnotherTopologyFailsStartup(t *testing.T) {
	t.Parallel()

	url := servicetest.AMQPURL(t)
	name := watermill.NewShortUUID()
	commands := name + "_commands"
	events := name + "_events"
	queues := wmamqp.NewDurableQueueConfig(url)
	exchanges := wmamqp.NewDurablePubSubConfig(url, wmamqp.GenerateQueueNameTopicNameWithSuffix("billing"))

	publisher := func(cfg wmamqp.Config) message.Publisher {
		cfg.Publish.ConfirmDelivery = true
		p, err := wmamqp.NewPublisher(cfg, watermill.NopLogger{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Close()) })
		return p
	}

	start := func(cfg router.Config) error {
		cfg.Strict = true
		cfg.EnableInbox = router.Off
		cfg.Outbox = outboxstore.New(testdb.New(t).Work)
		r, err := router.New(cfg, watermill.NopLogger{})
		require.NoError(t, err)

		fromQueue, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: queues}, nil)
		require.NoError(t, err)
		fromExchange, err := wmamqp.NewSubscriber(exchanges, watermill.NopLogger{})
		require.NoError(t, err)

		r.AddConsumerHandler("commands", commands, router.Parallel(fromQueue, 2), func(*message.Message) error { return nil })
		r.Router.AddConsumerHandler("events", events, fromExchange, func(*message.Message) error { return nil })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		go func() {
			select {
			case <-r.Running():
				cancel()
			case <-ctx.Done():
			}
		}()

		return r.Run(ctx)
	}

	require.Regexp(t, `topology_differs.*\n.*consumer="commands"`, start(router.Config{Publisher: publisher(exchanges)}))
	require.Regexp(t, `topology_differs.*\n.*consumer="events"`, start(router.Config{Publisher: publisher(queues)}))
	require.NoError(t, start(router.Config{Publisher: publisher(exchanges), Routes: []router.Route{{Topics: []string{commands}, Publisher: publisher(queues)}}}))
}
