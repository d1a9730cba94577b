//go:build release

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - router.Parallel adds concurrency.
//   - Nacked messages are redelivered immediately, and unacked messages after a crash.
//   - Version 3 marks redeliveries, so the router can skip duplicates without opening a
//     transaction. Version 2 does not, so each duplicate costs a transaction.

import (
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func newAMQPPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	cfg := amqp.NewDurablePubSubConfig(url, nil)
	cfg.Publish.ConfirmDelivery = true // by default, Publish does not wait for the broker
	return amqp.NewPublisher(cfg, logger)
}

// To declare the queue, call SubscribeInitialize(topic) on the subscriber in a deployment step.
func newAMQPSubscriber(url, group string, logger watermill.LoggerAdapter) (*amqp.Subscriber, error) {
	cfg := amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(group))
	cfg.Marshaler = rabbitmq.Marshaler{} // the default cannot decode redeliveries from a quorum queue
	cfg.Queue.Arguments = map[string]any{
		"x-queue-type":     "quorum",
		"x-delivery-limit": 1_000_000, // by default, RabbitMQ 4 drops a message after 20 redeliveries
	}
	return amqp.NewSubscriber(cfg, logger)
}
