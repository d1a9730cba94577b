package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// fill publishes n messages, starting with m0, directly with the AMQP driver.
func fill(t *testing.T, channel *amqp.Channel, queue string, n int) {
	require.NoError(t, channel.Confirm(false))
	for i := range n {
		c, err := channel.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{MessageId: fmt.Sprint("m", i), Body: []byte("{}")})
		require.NoError(t, err)
		require.True(t, c.Wait())
	}
}

// drained checks that nothing is left in a queue, ready or unacknowledged.
func drained(t *testing.T, channel *amqp.Channel, queue string) {
	t.Helper()
	awaitReady(t, channel, queue, 0) // unacked messages become ready when their channel closes
}

// The subscriber delivers messages up to its in-flight limit, and each ack makes room for another. For a batch handler,
// the default limit is two batches.
func TestA4_WindowIsFullAndNoMore(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	prefetch := cfg
	prefetch.Consume.Qos.PrefetchCount = 3

	unset := rabbitmq.SubscriberConfig{Config: cfg}
	for name, c := range map[string]struct {
		subscriber message.Subscriber
		inFlight   int
	}{
		"InFlight":                   {newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 8}), 8},
		"default":                    {newSubscriber(t, unset), 16},
		"batches":                    {newSubscriber(t, unset).WithBatches(20), 40},
		"batches with InFlight":      {newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 5}).WithBatches(20), 5},
		"batches with WithInFlight":  {newSubscriber(t, unset).WithInFlight(4).(interface{ WithBatches(int) message.Subscriber }).WithBatches(20), 4},
		"batches with PrefetchCount": {newSubscriber(t, rabbitmq.SubscriberConfig{Config: prefetch}).WithBatches(20), 3},
	} {
		t.Run(name, func(t *testing.T) {
			queue := topic()
			declare(t, channel, queue)
			fill(t, channel, queue, 50)
			in, err := c.subscriber.Subscribe(t.Context(), queue)
			require.NoError(t, err)

			var flying []*message.Message
			for range c.inFlight {
				flying = append(flying, nextDelivery(t, in))
			}

			select {
			case msg := <-in:
				require.Fail(t, "more than the window", msg.UUID)
			case <-time.After(20 * time.Millisecond):
			}

			// An unacked first message does not block the rest of the queue.
			first := flying[0]
			for _, msg := range flying[1:] {
				msg.Ack()
			}

			for range 50 - c.inFlight {
				nextDelivery(t, in).Ack()
			}

			first.Ack()
			require.NoError(t, c.subscriber.Close())
			drained(t, channel, queue)
		})
	}
}

// A20: an ack during shutdown reaches the broker. Messages that are undelivered, or not acked within CloseTimeout,
// return to the queue.
func TestA20_ClosingSubscriber(t *testing.T) {
	for name, end := range map[string]func(*rabbitmq.Subscriber, context.CancelFunc){
		"Close": func(s *rabbitmq.Subscriber, _ context.CancelFunc) { _ = s.Close() }, "context": func(_ *rabbitmq.Subscriber, cancel context.CancelFunc) { cancel() },
	} {
		for _, test := range []struct {
			name         string
			closeTimeout time.Duration
			settle       func(first, second *message.Message)
			left         int
		}{
			{"in time", wait, func(first, second *message.Message) { first.Ack(); second.Nack() }, 9},
			{"too late", time.Millisecond, func(_, _ *message.Message) {}, 10},
		} {
			t.Run(name+", "+test.name, func(t *testing.T) {
				cfg := queueConfig(t)
				channel := bare(t, cfg.Connection.AmqpURI)
				queue := topic()
				declare(t, channel, queue)
				fill(t, channel, queue, 10)
				s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 5, CloseTimeout: test.closeTimeout})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				in, err := s.Subscribe(ctx, queue)
				require.NoError(t, err)
				first := nextDelivery(t, in)
				second := nextDelivery(t, in)
				go end(s, cancel)
				<-first.Context().Done()
				<-second.Context().Done()
				test.settle(first, second)

				for msg := range in {
					require.Fail(t, "handed over after the end", msg.UUID)
				}

				require.NoError(t, s.Close())
				require.Equal(t, test.left, ready(t, channel, queue))

				_, err = s.Subscribe(t.Context(), queue)
				require.ErrorIs(t, err, rabbitmq.ErrClosed)
				require.ErrorIs(t, s.SubscribeInitialize(queue), rabbitmq.ErrClosed)
			})
		}
	}
}

// A11: when the queue is deleted and the broker cancels the consumer, no spurious message is delivered. The subscriber
// declares the queue again and resumes.
func TestA11_CancelledConsumerIsNoMessage(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queue := topic()
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	for range 3 {
		_, err = channel.QueueDelete(queue, false, false, false)
		require.NoError(t, err)

		testutil.EventuallyNoError(t, "the declaration of the queue", func() error {
			c := bare(t, cfg.Connection.AmqpURI) // a missing queue closes the channel
			_, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
			return err
		}, promptly, testutil.Every(10*time.Millisecond))

		fill(t, bare(t, cfg.Connection.AmqpURI), queue, 1)
		msg := nextDelivery(t, in)
		require.Equal(t, "m0", msg.UUID)

		msg.Ack()
	}

	_, _ = channel.QueueDelete(queue, false, false, false)
}

// A19: the subscriber reconnects automatically. Messages that were in flight arrive again, marked as redelivered, and a
// late ack is harmless.
func TestA19_SubscriberReconnects(t *testing.T) {
	url := servicetest.AMQPURL(t)
	proxy, through := proxytest.NewURL(t, url)
	channel := bare(t, url)
	queue := topic()
	declare(t, channel, queue)
	fill(t, channel, queue, 3)
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(through), InFlight: 3})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	late := nextDelivery(t, in)
	require.False(t, s.Redelivered(late))

	proxy.Cut()
	proxy.Restore(t)

	again := map[string]bool{}
	for len(again) == 0 { // a redelivery proves that the old channel has been replaced
		if msg := nextDelivery(t, in); s.Redelivered(msg) {
			again[msg.UUID] = true
			msg.Ack()
		} else {
			msg.Nack()
		}
	}

	require.NoError(t, late.Context().Err(), "its handler may finish")
	late.Ack()
	<-late.Context().Done()

	for len(again) < 3 {
		msg := nextDelivery(t, in)
		if s.Redelivered(msg) {
			again[msg.UUID] = true
		}
		msg.Ack()
	}

	require.NoError(t, s.Close())
	drained(t, channel, queue)
}

// D6: an error from a custom marshaler does not cause a redelivery loop.
func TestD6_MarshalerThatFails(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queue := topic()
	declare(t, channel, queue)
	fill(t, channel, queue, 2)
	cfg.Marshaler = failing{rabbitmq.Marshaler{}}
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	msg := nextDelivery(t, in)
	require.Equal(t, "m1", msg.UUID)

	msg.Ack()
	require.NoError(t, s.Close())
	drained(t, channel, queue)
}

type failing struct{ rabbitmq.Marshaler }

func (f failing) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	if d.MessageId == "m0" {
		return nil, errors.New("planned")
	}
	return f.Marshaler.Unmarshal(d)
}

// A14: Subscribe fails if the queue cannot be declared or consumed. The error names the topic and the queue.
func TestA14_SubscribeFailsAtTheStart(t *testing.T) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queue := topic()
	_, err := channel.QueueDeclare(queue, false, true, false, false, nil) // conflicts with the configuration
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	_, err = s.Subscribe(t.Context(), queue)
	require.ErrorContains(t, err, `topic "`+queue+`", queue "`+queue+`"`)
	require.ErrorContains(t, err, "PRECONDITION_FAILED")
	require.ErrorContains(t, s.SubscribeInitialize(queue), "PRECONDITION_FAILED")
	require.Equal(t, "rabbitmq.Subscriber", s.String())

	away := newSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig("amqp://user:secret@127.0.0.1:1/")})
	_, err = away.Subscribe(t.Context(), "t")
	require.ErrorIs(t, err, rabbitmq.ErrConnection)
	require.NotContains(t, err.Error(), "secret")
}

// Nack requeues a message, or dead-letters it if NoRequeueOnNack is set. GiveBack always requeues it.
func TestNackRequeuesOrDeadLetters(t *testing.T) {
	for _, noRequeue := range []bool{false, true} {
		cfg := queueConfig(t)
		cfg.Consume.NoRequeueOnNack = noRequeue
		channel := bare(t, cfg.Connection.AmqpURI)
		queue := topic()
		declare(t, channel, queue)
		fill(t, channel, queue, 1)
		s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
		in, err := s.Subscribe(t.Context(), queue)
		require.NoError(t, err)

		s.GiveBack(nextDelivery(t, in))
		nextDelivery(t, in).Nack()

		if !noRequeue {
			msg := nextDelivery(t, in)
			require.True(t, rabbitmq.Redelivered(msg))
			msg.Ack()
		}

		require.NoError(t, s.Close())
		drained(t, channel, queue)
	}
}
