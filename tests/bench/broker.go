package main

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// queue is a durable queue for a single case. Messages reach it through the default exchange.
type queue struct {
	name string
	conn *amqp.Connection

	mu      sync.Mutex
	channel *amqp.Channel // for setup and checks, which are not measured
}

func newQueue(t *T) *queue {
	conn, err := amqp.Dial(t.rabbitmq)
	require.NoError(t, err)
	q := &queue{name: "bench_" + strings.ToLower(rand.Text()[:16]), conn: conn}
	q.channel, err = conn.Channel()
	require.NoError(t, err)

	_, err = q.channel.QueueDeclare(q.name, true, false, false, false, nil)
	require.NoError(t, err)

	t.Cleanup(func() {
		_, err := q.channel.QueueDelete(q.name, false, false, false)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	})

	return q
}

// depth returns the number of ready messages.
func (q *queue) depth(t *T) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	state, err := q.channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
	require.NoError(t, err)
	return state.Messages
}

func (q *queue) empty(t *T) {
	_, err := q.channel.QueuePurge(q.name, false)
	require.NoError(t, err)
}

// publishing returns a message in watermill-amqp's format.
func publishing(id string, body []byte) amqp.Publishing {
	return amqp.Publishing{
		DeliveryMode: amqp.Persistent, MessageId: id, Body: body,
		Headers: amqp.Table{wmamqp.DefaultMessageUUIDHeaderKey: id},
	}
}

// fill publishes a message for each ID and waits for the confirms.
func (q *queue) fill(t *T, ids []string) {
	p := newPipeline(t, q.conn, 500)
	for _, id := range ids {
		require.NoError(t, p.publish(t.Context(), q.name, publishing(id, payload)))
	}
	require.NoError(t, p.flush(t.Context()))
	require.NoError(t, p.channel.Close())
}

// pipeline publishes directly with the AMQP client and a window of deferred confirms, as the fastest possible
// baseline. It is not safe for concurrent use.
type pipeline struct {
	channel *amqp.Channel
	window  int
	flight  []*amqp.DeferredConfirmation
}

func newPipeline(t *T, conn *amqp.Connection, window int) *pipeline {
	channel, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, channel.Confirm(false))
	return &pipeline{channel: channel, window: window}
}

func (p *pipeline) publish(ctx context.Context, key string, msg amqp.Publishing) error {
	if len(p.flight) >= p.window {
		if err := p.await(ctx, len(p.flight)-p.window+1); err != nil {
			return err
		}
	}
	confirmation, err := p.channel.PublishWithDeferredConfirmWithContext(ctx, "", key, false, false, msg)
	p.flight = append(p.flight, confirmation)
	return err
}

// await waits for the n oldest confirms.
func (p *pipeline) await(ctx context.Context, n int) error {
	for _, confirmation := range p.flight[:n] {
		if ok, err := confirmation.WaitContext(ctx); err != nil {
			return err
		} else if !ok {
			return errNacked
		}
	}

	p.flight = append(p.flight[:0], p.flight[n:]...)
	return nil
}

func (p *pipeline) flush(ctx context.Context) error { return p.await(ctx, len(p.flight)) }

// stockConfig is watermill-amqp's configuration for a durable queue.
func stockConfig(t *T, prefetch int) wmamqp.Config {
	config := wmamqp.NewDurableQueueConfig(t.rabbitmq)
	config.Consume.Qos.PrefetchCount = prefetch
	return config
}

func stockSubscriber(t *T, prefetch int) message.Subscriber {
	subscriber, err := wmamqp.NewSubscriber(stockConfig(t, prefetch), watermill.NopLogger{})
	require.NoError(t, err)
	return subscriber
}

// stockPublisher returns watermill-amqp's publisher with confirms enabled.
func stockPublisher(t *T, channels int) message.Publisher {
	config := stockConfig(t, 1)
	config.Publish.ConfirmDelivery = true
	config.Publish.ChannelPoolSize = channels
	publisher, err := wmamqp.NewPublisher(config, watermill.NopLogger{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, publisher.Close()) })
	return publisher
}

// pollDepth is the interval for polling a queue's depth or a row count.
const pollDepth = 2 * time.Millisecond

// eventually polls until the condition holds. The condition must be cheap, so that polling does not affect the measurement.
func eventually(t *T, every time.Duration, so func() bool) {
	tick := time.NewTicker(every)
	defer tick.Stop()

	for !so() {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			require.NoError(t, t.Context().Err())
		}
	}
}

// confirmedPublisher returns the library's publisher, wrapped in a counter.
func confirmedPublisher(t *T) eachCounter {
	publisher, err := newConfirmedPublisher(t.rabbitmq)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, publisher.Close()) })
	return eachCounter{&counter{Publisher: publisher}, publisher}
}

func newConfirmedPublisher(url string) (*rabbitmq.Publisher, error) {
	return rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(url)}, watermill.NopLogger{})
}

// subscriber returns the library's RabbitMQ subscriber.
func subscriber(t *T, inFlight int) message.Subscriber {
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(t.rabbitmq), InFlight: inFlight}, watermill.NopLogger{})
	require.NoError(t, err)
	return s
}
