package brokers

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

// Watermill's own publisher and subscriber, without package rabbitmq.
func TestA4_C5_AMQP(t *testing.T) {
	t.Parallel()
	exactlyOnce(t, "amqp", servicetest.AMQPURL(t), 2)
}

func init() {
	transports["amqp"] = transport{publisher: amqpPublisher, subscriber: amqpSubscriber, prepare: prepareAMQP, left: leftInAMQP}
}

// amqpConfig gives each consumer of a topic a queue of its own.
func amqpConfig(address, consumer string) wmamqp.Config {
	cfg := wmamqp.NewDurablePubSubConfig(address, wmamqp.GenerateQueueNameTopicNameWithSuffix(consumer))
	cfg.Publish.ConfirmDelivery = true
	return cfg
}

func amqpPublisher(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmamqp.NewPublisher(amqpConfig(address, ""), logger)
}

func amqpSubscriber(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	subscriber, err := wmamqp.NewSubscriber(amqpConfig(address, consumer), logger)
	return router.Parallel(subscriber, 4), err
}

// prepareAMQP declares the queue, which gets what is published from then on.
func prepareAMQP(t *testing.T, address, topic, consumer string) {
	subscriber, err := wmamqp.NewSubscriber(amqpConfig(address, consumer), watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, subscriber.SubscribeInitialize(topic))
	require.NoError(t, subscriber.Close())
	t.Cleanup(func() {
		channel, done := amqpChannel(t, address)
		defer done()
		_, err := channel.QueueDelete(topic+"_"+consumer, false, false, false)
		require.NoError(t, err)
		require.NoError(t, channel.ExchangeDelete(topic, false, false))
	})
}

// leftInAMQP does not count what a consumer has in hand.
func leftInAMQP(t *testing.T, address, topic, consumer string) int {
	channel, done := amqpChannel(t, address)
	defer done()
	queue, err := channel.QueueDeclarePassive(topic+"_"+consumer, true, false, false, false, nil)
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
