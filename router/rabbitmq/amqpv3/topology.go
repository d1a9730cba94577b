package amqpv3

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	v2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// topology adapts a v3 topology builder to package rabbitmq.
type topology struct {
	builder   v3.TopologyBuilder
	marshaler v3.Marshaler // passed to the builder in its configuration
}

var _ rabbitmq.TopicTopologyBuilder = topology{}

func newTopology(cfg v3.Config) topology {
	if cfg.TopologyBuilder == nil {
		cfg.TopologyBuilder = &v3.DefaultTopologyBuilder{}
	}
	return topology{builder: cfg.TopologyBuilder, marshaler: cfg.Marshaler}
}

// builderConfig returns the v3 configuration for the builder. It is derived from cfg on each call, so
// that changes to the result of [Config] take effect.
func (t topology) builderConfig(cfg v2.Config) v3.Config {
	c := toV3(cfg)
	c.Marshaler = t.marshaler
	c.TopologyBuilder = t.builder
	return c
}

// BuildTopicTopology calls the builder with the same parameters as v3's subscriber does.
func (t topology) BuildTopicTopology(channel *amqp.Channel, topic, queueName, exchangeName string, config v2.Config, logger watermill.LoggerAdapter) error {
	if config.QueueBind.GenerateRoutingKey == nil {
		return errors.New("QueueBind.GenerateRoutingKey is nil; set it to a function that returns the queue's binding key (return \"\" for a fanout exchange)")
	}

	params := v3.BuildTopologyParams{
		Topic:        topic,
		QueueName:    queueName,
		ExchangeName: exchangeName,
		RoutingKey:   config.QueueBind.GenerateRoutingKey(topic),
	}
	return t.builder.BuildTopology(channel, params, t.builderConfig(config), logger)
}

// BuildTopology uses the queue name as the topic. It serves callers that do not pass the topic,
// such as watermill-amqp/v2.
func (t topology) BuildTopology(channel *amqp.Channel, queueName, exchangeName string, config v2.Config, logger watermill.LoggerAdapter) error {
	return t.BuildTopicTopology(channel, queueName, queueName, exchangeName, config, logger)
}

// ExchangeDeclare calls the builder's ExchangeDeclare.
func (t topology) ExchangeDeclare(channel *amqp.Channel, exchangeName string, config v2.Config) error {
	return t.builder.ExchangeDeclare(channel, exchangeName, t.builderConfig(config))
}
