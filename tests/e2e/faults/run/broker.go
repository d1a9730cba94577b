package main

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// queueConfig gives each topic a durable fanout exchange and each consumer a durable queue on it.
func queueConfig(url, consumer string) amqp.Config {
	return amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(consumer))
}

func newPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: queueConfig(url, "")}, logger)
}

func newSubscriber(url, consumer string, inFlight int, quorum bool, logger watermill.LoggerAdapter) (*rabbitmq.Subscriber, error) {
	cfg := queueConfig(url, consumer)
	if singleActive(consumer) {
		cfg.Queue.Arguments = trackingArguments(quorum)
	}
	return rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, InFlight: inFlight}, logger)
}

// queues returns the topic of each consumer that has a broker queue.
func (a assignment) queues() map[string]string {
	placed := a.Topics + ".placed"
	topics := map[string]string{billing: placed, ledger: placed, tracking: placed, observer: placed, mailing: a.Topics + ".charged"}
	if !a.basic() {
		topics[intake] = placed
		topics[printing] = a.Topics + ".labeled"
		topics[chargingQueue] = a.Topics + ".payable"
	}
	return topics
}

// declareQueues must run before the first publish, because an exchange drops messages if no queue is bound to it.
func declareQueues(url string, queues map[string]string, quorum bool) error {
	for consumer, topic := range queues {
		s, err := newSubscriber(url, consumer, 1, quorum, nil)
		if err != nil {
			return err
		}

		if err := errors.Join(s.SubscribeInitialize(topic), s.Close()); err != nil {
			return err
		}
	}

	return nil
}

// waiting counts the ready messages in the queues. It excludes unacknowledged deliveries.
func waiting(url string, queues map[string]string) (n int, err error) {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, connection.Close()) }()

	channel, err := connection.Channel()
	if err != nil {
		return 0, err
	}

	for consumer, topic := range queues {
		queue, err := channel.QueueDeclarePassive(amqp.GenerateQueueNameTopicNameWithSuffix(consumer)(topic), true, false, false, false, nil)
		if err != nil {
			return 0, err
		}
		n += queue.Messages
	}

	return n, nil
}

// observe calls see for every order that the broker receives, in arrival sequence.
func observe(ctx context.Context, url, topic string, see func(id string)) (done func() error, err error) {
	s, err := newSubscriber(url, observer, 1, false, nil)
	if err != nil {
		return nil, err
	}

	messages, err := s.Subscribe(ctx, topic)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for msg := range messages {
			see(orderOf(msg).ID)
			msg.Ack()
		}
	}()

	return func() error {
		err := s.Close()
		<-ended
		return err
	}, nil
}
