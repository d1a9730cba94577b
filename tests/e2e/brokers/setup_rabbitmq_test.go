//go:build release

package brokers

import (
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func newRabbitMQPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: amqp.NewDurablePubSubConfig(url, nil)}, logger)
}

// To declare the queue, call SubscribeInitialize(topic) on the subscriber in a deployment step.
func newRabbitMQSubscriber(url, group string, logger watermill.LoggerAdapter) (*rabbitmq.Subscriber, error) {
	cfg := amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(group))
	cfg.Queue.Arguments = map[string]any{
		"x-queue-type":     "quorum",
		"x-delivery-limit": 1_000_000, // RabbitMQ 4 defaults to 20
	}
	return rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, logger)
}
