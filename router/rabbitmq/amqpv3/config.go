// Package amqpv3 converts a watermill-amqp/v3 configuration for use with package rabbitmq; see
// [Config]. It is a separate module, so that only its users depend on watermill-amqp/v3.
package amqpv3

import (
	v2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
)

// Config converts a watermill-amqp/v3 configuration to the v2 configuration that the publisher and
// subscriber of package rabbitmq take:
//
//	rabbitmq.SubscriberConfig{Config: amqpv3.Config(amqp.NewDurableQueueConfig(url))}
//
// Exchanges, queues, bindings and messages are the same as with v3. In particular,
// QueueBind.GenerateRoutingKey receives the topic, and a topology builder receives v3's parameters.
// All other settings behave as package rabbitmq documents for v2. Changes to the returned
// configuration also take effect.
//
// In v2, GenerateRoutingKey receives the queue name instead of the topic.
func Config(cfg v3.Config) v2.Config {
	return v2.Config{
		Connection: v2.ConnectionConfig{
			AmqpURI:    cfg.Connection.AmqpURI,
			TLSConfig:  cfg.Connection.TLSConfig,
			AmqpConfig: cfg.Connection.AmqpConfig,
			Reconnect:  (*v2.ReconnectConfig)(cfg.Connection.Reconnect),
		},
		Marshaler: marshalerToV2(cfg.Marshaler),
		Exchange: v2.ExchangeConfig{
			GenerateName: cfg.Exchange.GenerateName,
			Type:         cfg.Exchange.Type,
			Durable:      cfg.Exchange.Durable,
			AutoDeleted:  cfg.Exchange.AutoDeleted,
			Internal:     cfg.Exchange.Internal,
			NoWait:       cfg.Exchange.NoWait,
			Arguments:    cfg.Exchange.Arguments,
		},
		Queue: v2.QueueConfig{
			GenerateName: v2.QueueNameGenerator(cfg.Queue.GenerateName),
			Durable:      cfg.Queue.Durable,
			AutoDelete:   cfg.Queue.AutoDelete,
			Exclusive:    cfg.Queue.Exclusive,
			NoWait:       cfg.Queue.NoWait,
			Arguments:    cfg.Queue.Arguments,
		},
		QueueBind: v2.QueueBindConfig(cfg.QueueBind),
		Publish:   v2.PublishConfig(cfg.Publish),
		Consume: v2.ConsumeConfig{
			NoRequeueOnNack: cfg.Consume.NoRequeueOnNack,
			Consumer:        cfg.Consume.Consumer,
			Exclusive:       cfg.Consume.Exclusive,
			NoLocal:         cfg.Consume.NoLocal,
			NoWait:          cfg.Consume.NoWait,
			Qos:             v2.QosConfig(cfg.Consume.Qos),
			Arguments:       cfg.Consume.Arguments,
		},
		TopologyBuilder: newTopology(cfg),
	}
}

// toV3 converts a configuration back to v3, for a topology builder. It leaves Marshaler and
// TopologyBuilder unset, because their types are specific to each version.
func toV3(cfg v2.Config) v3.Config {
	return v3.Config{
		Connection: v3.ConnectionConfig{
			AmqpURI:    cfg.Connection.AmqpURI,
			TLSConfig:  cfg.Connection.TLSConfig,
			AmqpConfig: cfg.Connection.AmqpConfig,
			Reconnect:  (*v3.ReconnectConfig)(cfg.Connection.Reconnect),
		},
		Exchange: v3.ExchangeConfig{
			GenerateName: cfg.Exchange.GenerateName,
			Type:         cfg.Exchange.Type,
			Durable:      cfg.Exchange.Durable,
			AutoDeleted:  cfg.Exchange.AutoDeleted,
			Internal:     cfg.Exchange.Internal,
			NoWait:       cfg.Exchange.NoWait,
			Arguments:    cfg.Exchange.Arguments,
		},
		Queue: v3.QueueConfig{
			GenerateName: v3.QueueNameGenerator(cfg.Queue.GenerateName),
			Durable:      cfg.Queue.Durable,
			AutoDelete:   cfg.Queue.AutoDelete,
			Exclusive:    cfg.Queue.Exclusive,
			NoWait:       cfg.Queue.NoWait,
			Arguments:    cfg.Queue.Arguments,
		},
		QueueBind: v3.QueueBindConfig(cfg.QueueBind),
		Publish:   v3.PublishConfig(cfg.Publish),
		Consume: v3.ConsumeConfig{
			NoRequeueOnNack: cfg.Consume.NoRequeueOnNack,
			Consumer:        cfg.Consume.Consumer,
			Exclusive:       cfg.Consume.Exclusive,
			NoLocal:         cfg.Consume.NoLocal,
			NoWait:          cfg.Consume.NoWait,
			Qos:             v3.QosConfig(cfg.Consume.Qos),
			Arguments:       cfg.Consume.Arguments,
		},
	}
}

// marshalerToV2 converts the built-in marshalers of watermill-amqp v3 to their v2 equivalents. Package
// rabbitmq recognizes only those, and replaces their unmarshaling with its own. A custom marshaler
// is returned unchanged.
func marshalerToV2(m v3.Marshaler) v2.Marshaler {
	switch m := m.(type) {
	case v3.DefaultMarshaler:
		return v2.DefaultMarshaler(m)
	case *v3.DefaultMarshaler:
		return (*v2.DefaultMarshaler)(m)
	case v3.CorrelatingMarshaler:
		return v2.CorrelatingMarshaler(m)
	case *v3.CorrelatingMarshaler:
		return (*v2.CorrelatingMarshaler)(m)
	}

	return m
}
