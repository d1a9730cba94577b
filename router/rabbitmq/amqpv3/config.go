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
// The result declares the same exchanges, queues and bindings as cfg does under v3, and sends the same messages.
// For that purpose, its TopologyBuilder is an adapter that calls the builder of cfg with v3's parameters.
// The adapter passes the topic to QueueBind.GenerateRoutingKey, as v3 does. A configuration that was
// written for v2 has no such adapter, so its GenerateRoutingKey receives the queue's name.
//
// All other settings behave as package rabbitmq documents for v2. You can change the result before you pass it
// to package rabbitmq. If you add a queue argument, for example, the topology builder declares the queue with it.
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

		// The adapter wraps the default builder of v3 if cfg has no builder.
		TopologyBuilder: newBuilderAdapter(cfg),
	}
}

// toV3 converts a configuration back to v3, because a v3 topology builder takes the configuration as an argument.
// It leaves Marshaler and TopologyBuilder unset, because their types are specific to each version.
// [builderAdapter.builderConfig] fills them in from the application's original configuration.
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

// marshalerToV2 converts a built-in marshaler of watermill-amqp v3 to its v2 equivalent, with the same settings.
//
// The built-in marshalers fail on a header that is not a string, such as a quorum queue's delivery count. Package
// rabbitmq therefore unmarshals in their place, but it recognizes them only by their v2 types. A custom marshaler
// is returned unchanged, which is possible because the interface has the same methods in both versions.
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
