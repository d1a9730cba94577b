//go:build extended

package lifecycle_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// keyedRabbitMQ holds the connections that all sequences share. Each replica has its own proxy.
type keyedRabbitMQ struct {
	channel   *amqp.Channel
	publisher message.Publisher
	proxies   [2]*proxytest.Proxy
	urls      [2]string
}

func openKeyedRabbitMQ(t *testing.T) *keyedRabbitMQ {
	url := servicetest.AMQPURL(t)
	b := &keyedRabbitMQ{}
	connection, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connection.Close()) })

	b.channel, err = connection.Channel()
	require.NoError(t, err)
	b.publisher, err = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(url)}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.publisher.Close()) })

	for i := range b.proxies {
		b.proxies[i], b.urls[i] = proxytest.NewURL(t, url)
	}

	return b
}

func (*keyedRabbitMQ) draw(t *rapid.T, cfg *keyedConfig) {
	cfg.Quorum = oneIn(t, 3)
	cfg.Nacks = oneIn(t, 2)
	cfg.Rescues = cfg.Quorum && oneIn(t, 2)
	cfg.Switches = cfg.Replicas > 1 && oneIn(t, 2)
}

// create does nothing, because the subscriber declares the queue.
func (*keyedRabbitMQ) create(*keyedSystem) {}

func (b *keyedRabbitMQ) delete(s *keyedSystem) error {
	_, err := b.channel.QueueDelete(s.queue, false, false, false)
	return err
}

func (b *keyedRabbitMQ) publish(s *keyedSystem, msg *message.Message) error {
	return b.publisher.Publish(s.queue, msg)
}

func (b *keyedRabbitMQ) subscriber(s *keyedSystem, replica int) (message.Subscriber, error) {
	cfg := wmamqp.NewDurableQueueConfig(b.urls[replica])
	cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 5 * time.Millisecond, BackoffMultiplier: 2, BackoffMaxInterval: 20 * time.Millisecond}

	cfg.Queue.Arguments = amqp.Table{}
	if s.cfg.Replicas > 1 {
		cfg.Queue.Arguments["x-single-active-consumer"] = true
	}

	if s.cfg.Quorum {
		cfg.Queue.Arguments["x-queue-type"] = "quorum"
		cfg.Queue.Arguments["x-delivery-limit"] = 1000
	}

	subscriber := rabbitmq.SubscriberConfig{Config: cfg, InFlight: s.cfg.InFlight}
	if s.serial[replica] {
		subscriber.InFlight = 1
	}
	if s.cfg.Rescues {
		subscriber.DeliveryLimit = 4 // the queue's real limit stays high, so that the broker drops nothing
	}

	return rabbitmq.NewSubscriber(subscriber, nil)
}

// awaitStopped waits until the broker has removed the consumers of a stopped sole replica.
// Without a single active consumer, the order holds only if the next process starts afterward.
func (b *keyedRabbitMQ) awaitStopped(s *keyedSystem) error {
	if s.cfg.Replicas != 1 {
		return nil
	}

	var queryErr error // ends the wait, because it closes the channel
	err := testutil.Poll("the broker to remove the consumers of a stopped replica", func() error {
		queue, err := b.channel.QueueDeclarePassive(s.queue, true, false, false, false, nil)
		queryErr = err
		if err == nil && queue.Consumers > 0 {
			return fmt.Errorf("the queue has %d consumers", queue.Consumers)
		}
		return nil
	}, testutil.Within(*timeout))

	return errors.Join(queryErr, err)
}

// reconnect cuts a replica's broker connection. Its handlers keep running while their messages are redelivered.
func (b *keyedRabbitMQ) reconnect(s *keyedSystem, replica int) error {
	b.proxies[replica].Cut()
	err := b.proxies[replica].Proxy.Restore()
	time.Sleep(handover)
	for _, run := range s.app.running() {
		run.disconnected = run.disconnected || run.replica == replica
	}
	return err
}
