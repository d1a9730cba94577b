//go:build release

package brokers

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func init() {
	transports["amqp"] = onRabbitMQ(newGuardedAMQPPublisher, newGuardedAMQPSubscriber)
	transports["rabbitmq"] = onRabbitMQ(newRabbitMQPublisher, newRabbitMQSubscriber)
}

// onRabbitMQ adapts a setup that uses RabbitMQ. The ack timeout is a setting of the server.
func onRabbitMQ[S interface {
	message.Subscriber
	message.SubscribeInitializer
}](
	newPublisher func(string, watermill.LoggerAdapter) (message.Publisher, error),
	newSubscriber func(url, group string, logger watermill.LoggerAdapter) (S, error),
) transport {
	return transport{
		start:        func(t *testing.T) broker { return broker{address: servicetest.AMQPURL(t)} },
		startPrivate: startPrivateRabbitMQ,
		publisher:    newPublisher,
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return newSubscriber(s.address, s.group, logger)
		},
		prepare: func(t *testing.T, s subscription) {
			subscriber, err := newSubscriber(s.address, s.group, watermill.NopLogger{})
			require.NoError(t, err)
			require.NoError(t, subscriber.SubscribeInitialize(s.topic))
			require.NoError(t, subscriber.Close())

			t.Cleanup(func() {
				channel, done := amqpChannel(t, s.address)
				defer done()
				_, err := channel.QueueDelete(s.topic+"_"+s.group, false, false, false)
				require.NoError(t, err)
				require.NoError(t, channel.ExchangeDelete(s.topic, false, false))
			})
		},
		left: leftInAMQP,
	}
}

func startPrivateRabbitMQ(t *testing.T) broker {
	server := servicetest.PrivateRabbitMQ(t)
	b := killable(t, server)
	b.setAckTimeout = func(timeout time.Duration) {
		// RabbitMQ checks the timeout on each channel tick, by default once a minute.
		out, err := server.Ctl(t.Context(), "eval", fmt.Sprintf(
			"application:set_env(rabbit, channel_tick_interval, 250), application:set_env(rabbit, consumer_timeout, %d).", timeout.Milliseconds()))
		require.NoError(t, err, out)
	}

	return b
}

// killable returns a broker that is stopped with SIGKILL.
func killable(t *testing.T, server *services.Server) broker {
	return broker{
		address: server.URL,
		stop:    func() { require.NoError(t, server.Kill()) },
		restart: func() { require.NoError(t, server.Start(t.Context())) },
	}
}

// leftInAMQP does not count unacknowledged deliveries.
func leftInAMQP(t *testing.T, s subscription) int {
	channel, done := amqpChannel(t, s.address)
	defer done()
	queue, err := channel.QueueDeclarePassive(s.topic+"_"+s.group, true, false, false, false, nil)
	require.NoError(t, err)
	return queue.Messages
}

func amqpChannel(t *testing.T, address string) (channel *amqp.Channel, done func()) {
	connection, err := amqp.Dial(address)
	require.NoError(t, err)
	channel, err = connection.Channel()
	require.NoError(t, err)
	return channel, func() { require.NoError(t, connection.Close()) }
}
