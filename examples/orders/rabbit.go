package main

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// rabbitConfig configures a durable fanout exchange for each topic, and a durable queue on it for
// the consumer.
func rabbitConfig(url, consumer string) amqp.Config {
	return amqp.NewDurablePubSubConfig(url, queueName(consumer))
}

func queueName(consumer string) amqp.QueueNameGenerator {
	return amqp.GenerateQueueNameTopicNameWithSuffix(consumer)
}

func newPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: rabbitConfig(url, "")}, logger)
}

func newSubscriber(url, consumer string, inFlight int, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	cfg := rabbitmq.SubscriberConfig{Config: rabbitConfig(url, consumer), InFlight: inFlight}
	return rabbitmq.NewSubscriber(cfg, logger)
}

// declareQueue creates and binds a consumer's queue. It must run before the first message is
// published, because an exchange without a bound queue drops messages.
func declareQueue(url, consumer, topic string) error {
	cfg := rabbitmq.SubscriberConfig{Config: rabbitConfig(url, consumer)}
	subscriber, err := rabbitmq.NewSubscriber(cfg, watermill.NopLogger{})
	if err != nil {
		return err
	}

	err = subscriber.SubscribeInitialize(topic)
	return errors.Join(err, subscriber.Close())
}

// withChannel calls fn with a channel on a new connection, and then closes the connection.
func withChannel(url string, fn func(*amqp091.Channel) error) (err error) {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, connection.Close()) }()

	channel, err := connection.Channel()
	if err != nil {
		return err
	}

	return fn(channel)
}
