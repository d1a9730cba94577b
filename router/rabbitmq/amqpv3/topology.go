package amqpv3

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	v2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// The two versions of watermill-amqp declare a queue differently. v2 passes the queue's name to
// QueueBind.GenerateRoutingKey, whereas v3 passes the topic, and gives its topology builder other parameters.
// Package rabbitmq calls only builders with the interface of v2. [Config] therefore installs this file's adapter,
// so that a v3 configuration creates the same bindings as under v3.

// builderAdapter adapts a v3 topology builder to package rabbitmq.
type builderAdapter struct {
	builder   v3.TopologyBuilder
	marshaler v3.Marshaler // passed to the builder in its configuration
}

var _ rabbitmq.TopicTopologyBuilder = builderAdapter{}

// newBuilderAdapter returns the adapter for the topology builder of cfg. If cfg has none, it uses the default builder
// of v3. Package rabbitmq would otherwise choose the default of v2, which derives the binding key from the queue's
// name.
func newBuilderAdapter(cfg v3.Config) builderAdapter {
	if cfg.TopologyBuilder == nil {
		cfg.TopologyBuilder = &v3.DefaultTopologyBuilder{}
	}
	return builderAdapter{builder: cfg.TopologyBuilder, marshaler: cfg.Marshaler}
}

// builderConfig returns the configuration that the v3 builder receives. cfg is the result of [Config], as package
// rabbitmq passes it back. The application may have changed that result, for example to add a queue argument, so
// builderConfig converts cfg instead of retaining the v3 original. Only the marshaler and the builder come from the
// original, because toV3 does not convert them.
func (t builderAdapter) builderConfig(cfg v2.Config) v3.Config {
	c := toV3(cfg)
	c.Marshaler = t.marshaler
	c.TopologyBuilder = t.builder
	return c
}

// BuildTopicTopology declares a subscription's exchange, queue and binding. The subscriber of package rabbitmq
// calls it before it starts a consumer. Like v3's subscriber, it derives the binding key from the topic.
func (t builderAdapter) BuildTopicTopology(channel *amqp.Channel, topic, queueName, exchangeName string, config v2.Config, logger watermill.LoggerAdapter) error {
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
func (t builderAdapter) BuildTopology(channel *amqp.Channel, queueName, exchangeName string, config v2.Config, logger watermill.LoggerAdapter) error {
	return t.BuildTopicTopology(channel, queueName, queueName, exchangeName, config, logger)
}

// ExchangeDeclare declares an exchange with the v3 builder. The publisher of package rabbitmq calls it before it
// first publishes to that exchange.
func (t builderAdapter) ExchangeDeclare(channel *amqp.Channel, exchangeName string, config v2.Config) error {
	return t.builder.ExchangeDeclare(channel, exchangeName, t.builderConfig(config))
}
