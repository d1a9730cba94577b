package rabbitmq

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

// TopicTopologyBuilder is a topology builder that also receives the topic, which BuildTopology does
// not. The topic is needed when several topics share a queue, because the routing key of a binding
// cannot then be derived from the queue's name.
//
// If the configured builder implements this interface, [Subscriber] calls BuildTopicTopology
// instead of BuildTopology.
type TopicTopologyBuilder interface {
	wmamqp.TopologyBuilder
	BuildTopicTopology(channel *amqp.Channel, topic, queueName, exchangeName string, config wmamqp.Config, logger watermill.LoggerAdapter) error
}

// buildTopology declares the exchange, queue and binding for a subscription to topic.
func (s *Subscriber) buildTopology(channel *amqp.Channel, topic, queue, exchange string) error {
	if builder, takesTopic := s.cfg.TopologyBuilder.(TopicTopologyBuilder); takesTopic {
		return builder.BuildTopicTopology(channel, topic, queue, exchange, s.cfg.Config, s.logger)
	}
	return s.cfg.TopologyBuilder.BuildTopology(channel, queue, exchange, s.cfg.Config, s.logger)
}

// declaresQueue reports whether the topology builder may declare the queue from the settings in Queue.
// [ExistingTopology] ignores those settings, so a warning that the queue is not durable would be unfounded.
func (c SubscriberConfig) declaresQueue() bool {
	switch c.TopologyBuilder.(type) {
	case ExistingTopology, *ExistingTopology:
		return false
	}
	return true
}

// ExistingTopology is a topology builder that declares nothing. Use it if the exchanges, queues and
// bindings are managed outside the application.
type ExistingTopology struct{}

var _ wmamqp.TopologyBuilder = ExistingTopology{}

// BuildTopology does nothing.
func (ExistingTopology) BuildTopology(*amqp.Channel, string, string, wmamqp.Config, watermill.LoggerAdapter) error {
	return nil
}

// ExchangeDeclare does nothing.
func (ExistingTopology) ExchangeDeclare(*amqp.Channel, string, wmamqp.Config) error { return nil }

// declareTopology builds the topology. It uses a separate channel, because the broker closes the channel if
// a declaration fails.
func (s *Subscriber) declareTopology(ctx context.Context, c *connection, topic, queue string) error {
	exchange := s.cfg.Exchange.GenerateName(topic)

	// The default builder calls GenerateRoutingKey to bind the queue to a named exchange, and would panic if it
	// were nil. A custom builder may not need the function.
	_, isDefaultBuilder := s.cfg.TopologyBuilder.(*wmamqp.DefaultTopologyBuilder)
	bindsQueue := isDefaultBuilder && exchange != ""
	if bindsQueue && s.cfg.QueueBind.GenerateRoutingKey == nil {
		return errors.New("QueueBind.GenerateRoutingKey is nil; set it to a function that returns the queue's binding key (return \"\" for a fanout exchange)")
	}

	channel, err := c.openChannel(ctx)
	if err != nil {
		return err
	}

	// The driver's calls take no context, so this timeout closes the connection if the broker does not respond.
	stopTimeout := c.startCallTimeout()
	defer stopTimeout()

	if err := s.buildTopology(channel, topic, queue, exchange); err != nil {
		_ = channel.Close()
		return err
	}

	// The builder has succeeded, so a channel that is already closed is not an error.
	if err := channel.Close(); err != nil && !errors.Is(err, amqp.ErrClosed) {
		return err
	}

	return nil
}

// inspectQueue returns the numbers of ready messages and of consumers of an existing queue. If the queue does not
// exist, the broker closes the channel.
func inspectQueue(channel *amqp.Channel, name string) (amqp.Queue, error) {
	// A passive declaration creates nothing, so the queue's settings are left empty.
	const (
		durable    = false
		autoDelete = false
		exclusive  = false
		noWait     = false
	)
	var noArguments amqp.Table
	return channel.QueueDeclarePassive(name, durable, autoDelete, exclusive, noWait, noArguments)
}
