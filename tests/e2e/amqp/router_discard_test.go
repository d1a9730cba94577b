//go:build extended

package amqp_test

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// B6: with NoRequeueOnNack and no dead-letter exchange, the inbox stores a failed message.
func TestB6_NoRequeueOnNackWithoutAnExchangeLosesNothing(t *testing.T) {
	watermillAMQP := func(t *testing.T, cfg wmamqp.Config) message.Subscriber {
		subscriber, err := wmamqp.NewSubscriber(cfg, watermill.NopLogger{})
		require.NoError(t, err)
		return subscriber
	}
	native := func(t *testing.T, cfg wmamqp.Config) message.Subscriber {
		return newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	}

	for name, subscriber := range map[string]func(*testing.T, wmamqp.Config) message.Subscriber{
		"watermill-amqp": watermillAMQP,
		"rabbitmq":       native,
		"parallel rabbitmq": func(t *testing.T, cfg wmamqp.Config) message.Subscriber {
			return router.Parallel(native(t, cfg), 4)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			cfg := queueConfig(t)
			queue := topic()
			declare(t, bare(t, cfg.Connection.AmqpURI), queue)
			require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(queue, messages(1)...))
			cfg.Consume.NoRequeueOnNack = true

			store := inboxstore.New(testdb.New(t).Work)
			r, err := router.New(router.Config{Inbox: store, Retry: router.Retry{Tries: 1}}, watermill.NopLogger{})
			require.NoError(t, err)

			runs := 0
			handled := make(chan string, 1)
			r.AddConsumerHandler("billing", queue, subscriber(t, cfg), func(msg *message.Message) error {
				runs++
				if runs == 1 {
					return errors.New("unavailable")
				}

				handled <- msg.UUID
				return nil
			})
			testutil.Run(t, r)

			testutil.Receive(t, "the retry", handled)
		})
	}
}
