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

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// fill publishes n messages, m0 first, by the driver alone.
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
	require.Eventually(t, func() bool { // what was unacknowledged is ready once its channel is closed
		return ready(t, channel, queue) == 0
	}, wait, time.Millisecond)
}

// Many messages are in flight at a time, as many as the window has room for, and each that is
// settled makes room for the next. For a batch handler it has room for two batches, unless somebody
// has set it.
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
				flying = append(flying, receive(t, in))
			}
			select {
			case msg := <-in:
				require.Fail(t, "more than the window", msg.UUID)
			case <-time.After(20 * time.Millisecond):
			}
			// While the first one stays in flight the others are handled behind it, window after window.
			first := flying[0]
			for _, msg := range flying[1:] {
				msg.Ack()
			}
			for range 50 - c.inFlight {
				receive(t, in).Ack()
			}
			first.Ack()
			require.NoError(t, c.subscriber.Close())
			drained(t, channel, queue)
		})
	}
}

// A20: what is not handed over, and what is not settled in time, is delivered to the next one; what is
// settled while the subscription ends is acknowledged.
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
				channel, queue := bare(t, cfg.Connection.AmqpURI), topic()
				declare(t, channel, queue)
				fill(t, channel, queue, 10)
				s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 5, CloseTimeout: test.closeTimeout})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				in, err := s.Subscribe(ctx, queue)
				require.NoError(t, err)
				first, second := receive(t, in), receive(t, in)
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

// A11: a consumer that the broker cancels, because its queue was deleted, yields no message; the queue
// is declared again and consumed.
func TestA11_CancelledConsumerIsNoMessage(t *testing.T) {
	cfg := queueConfig(t)
	channel, queue := bare(t, cfg.Connection.AmqpURI), topic()
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	for range 3 {
		_, err = channel.QueueDelete(queue, false, false, false)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			c := bare(t, cfg.Connection.AmqpURI) // a missing queue closes the channel
			_, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
			return err == nil
		}, wait, 10*time.Millisecond)
		fill(t, bare(t, cfg.Connection.AmqpURI), queue, 1)
		msg := receive(t, in)
		require.Equal(t, "m0", msg.UUID)
		msg.Ack()
	}
	_, _ = channel.QueueDelete(queue, false, false, false)
}

// A19: a connection that is lost comes back by itself. What was in flight is delivered again, marked
// as a redelivery, and its late acknowledgement does no harm.
func TestA19_SubscriberReconnects(t *testing.T) {
	url := servicetest.AMQPURL(t)
	proxy, through := proxytest.NewURL(t, url)
	channel, queue := bare(t, url), topic()
	declare(t, channel, queue)
	fill(t, channel, queue, 3)
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(through), InFlight: 3})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	late := receive(t, in)
	require.False(t, s.Redelivered(late))
	proxy.Cut()
	proxy.Restore(t)
	again := map[string]bool{}
	for len(again) == 0 { // a new channel has delivered: the old one is gone
		if msg := receive(t, in); s.Redelivered(msg) {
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
		msg := receive(t, in)
		if s.Redelivered(msg) {
			again[msg.UUID] = true
		}
		msg.Ack()
	}
	require.NoError(t, s.Close())
	drained(t, channel, queue)
}

// D6: a marshaler of the application's that fails does not make a loop.
func TestD6_MarshalerThatFails(t *testing.T) {
	cfg := queueConfig(t)
	channel, queue := bare(t, cfg.Connection.AmqpURI), topic()
	declare(t, channel, queue)
	fill(t, channel, queue, 2)
	cfg.Marshaler = failing{rabbitmq.Marshaler{}}
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	in, err := s.Subscribe(t.Context(), queue)
	require.NoError(t, err)
	msg := receive(t, in)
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

// A14: what cannot be declared or consumed fails at the start, with the names of topic and queue.
func TestA14_SubscribeFailsAtTheStart(t *testing.T) {
	cfg := queueConfig(t)
	channel, queue := bare(t, cfg.Connection.AmqpURI), topic()
	_, err := channel.QueueDeclare(queue, false, true, false, false, nil) // unlike what the configuration says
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

// A nacked message goes back, or, if so configured, to the queue's dead-letter exchange. One that the
// router gives back comes again in either case.
func TestNackRequeuesOrDeadLetters(t *testing.T) {
	for _, noRequeue := range []bool{false, true} {
		cfg := queueConfig(t)
		cfg.Consume.NoRequeueOnNack = noRequeue
		channel, queue := bare(t, cfg.Connection.AmqpURI), topic()
		declare(t, channel, queue)
		fill(t, channel, queue, 1)
		s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
		in, err := s.Subscribe(t.Context(), queue)
		require.NoError(t, err)
		s.GiveBack(receive(t, in))
		receive(t, in).Nack()
		if !noRequeue {
			msg := receive(t, in)
			require.True(t, rabbitmq.Redelivered(msg))
			msg.Ack()
		}
		require.NoError(t, s.Close())
		drained(t, channel, queue)
	}
}
