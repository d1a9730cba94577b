package rabbitmq_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A1, A4: one consumer handles 16 messages concurrently, with the library's subscriber and with Watermill's. Duplicates
// are skipped on every subscription.
func TestA1_A4_SixteenAtOnce(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, cfg wmamqp.Config) message.Subscriber{
		"rabbitmq": func(t *testing.T, cfg wmamqp.Config) message.Subscriber {
			return fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
		},
		"watermill-amqp": func(t *testing.T, cfg wmamqp.Config) message.Subscriber {
			s, err := wmamqp.NewSubscriber(cfg, watermill.NopLogger{})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.Close()) })
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			url := servicetest.AMQPURL(t)
			db := fixture.NewPostgres(t)
			channel := fixture.AMQPChannel(t, url)
			queue := fixture.QueueName()
			_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

			begun := make(chan bool, 100)
			finish := make(chan bool)
			startRouter(t, db, nil, func(r *router.Router) {
				r.AddConsumerHandler("billing", queue, router.Parallel(open(t, queueConfigOf(url)), 16), func(msg *message.Message) error {
					begun <- true
					<-finish
					return fixture.Effect(msg, "billing")
				})
			})

			publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(url)})
			publish := func() {
				for i := range 16 {
					require.NoError(t, publisher.Publish(queue, message.NewMessage(fixture.ID(i), []byte("{}"))))
				}
			}

			publish()

			for range 16 {
				testutil.Receive(t, "the start of all 16 handlers together", begun)
			}

			close(finish)
			for range 4 {
				publish()
			}

			settled(t, db, url, queue, "billing", 16)
			require.Empty(t, begun, "a duplicate was handled")

			fixture.RequireOnce(t, db, "billing", 16)
		})
	}
}

// A20: running handlers finish and commit while the router closes. The next router does not repeat their messages, and
// no waiting message is lost.
func TestA20_A4_RollingRestart(t *testing.T) {
	testutil.Extended(t)

	t.Parallel()

	const messages, restarts = 600, 6
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(url)})
	var batch []*message.Message
	for i := range messages {
		batch = append(batch, message.NewMessage(fixture.ID(i), []byte("{}")))
	}

	require.NoError(t, publisher.Publish(queue, batch...))
	var handled, interrupted atomic.Int64
	launch := func() (stop func()) {
		cfg := queueConfigOf(url)
		cfg.Consume.NoRequeueOnNack = true // so that the test detects a nack at shutdown as a lost message

		subscriber := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 8})
		return startRouter(t, db, nil, func(r *router.Router) {
			r.AddConsumerHandler("billing", queue, subscriber, func(msg *message.Message) error {
				time.Sleep(time.Millisecond) // simulates work
				if msg.Context().Err() != nil {
					interrupted.Add(1)
				}
				handled.Add(1)
				return fixture.Effect(msg, "billing")
			})
		})
	}

	for n := range restarts {
		stop := launch()
		testutil.EventuallyNoError(t, "more handled messages", func() error {
			return fixture.AtLeast(handled.Load(), int64(n*messages/restarts/2)+1)
		}, testutil.Every(time.Millisecond))
		stop()
	}

	launch()
	settled(t, db, url, queue, "billing", messages)
	require.Zero(t, interrupted.Load(), "a handler that had begun was interrupted")
	require.EqualValues(t, messages, handled.Load(), "a handler that had begun did not commit")
}

// This is the documented setup of a quorum queue with a delivery limit and a dead-letter exchange. A message that
// always fails reaches the dead-letter queue intact, and the others are handled. The limit counts broker deliveries.
func TestQuorumQueueWithDeliveryLimit(t *testing.T) {
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	dead := queue + "_dead"
	_, err := channel.QueueDeclare(dead, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	require.NoError(t, err)

	cfg := queueConfigOf(url)
	cfg.Queue.Arguments = amqp.Table{
		"x-queue-type": "quorum", "x-delivery-limit": int64(3),
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
	}

	for _, name := range []string{queue, dead} {
		t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })
	}

	subscriber := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	require.NoError(t, subscriber.SubscribeInitialize(queue))
	publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: cfg})

	var tries atomic.Int64
	startRouter(t, db, func(c *router.Config) { c.Retry.Tries = 1 }, func(r *router.Router) {
		r.AddConsumerHandler("billing", queue, subscriber, func(msg *message.Message) error {
			if msg.UUID == "poison" {
				tries.Add(1)
				return fixture.ErrPlanned
			}
			return fixture.Effect(msg, "billing")
		})
	})

	require.NoError(t, publisher.Publish(queue, message.NewMessage("poison", []byte("kept")), message.NewMessage(fixture.ID(0), nil), message.NewMessage(fixture.ID(1), nil)))
	testutil.EventuallyNoError(t, "two effects and one dead letter", func() error {
		effects := fixture.Effects(t, db, "billing")
		letters := depth(t, channel, dead)
		if effects != 2 || letters != 1 {
			return fmt.Errorf("got %d effects and %d dead letters", effects, letters)
		}
		return nil
	}, testutil.Within(4*fixture.Timeout))

	d, found, err := channel.Get(dead, true)
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, "poison kept", fmt.Sprintf("%s %s", d.MessageId, d.Body))
	require.EqualValues(t, 4, tries.Load(), "one delivery, and as many redeliveries as the limit allows")
}
