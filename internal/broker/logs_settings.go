package broker

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// These lines report unsafe settings of publishers and subscribers. docs/transports.md has a safe
// setup for each transport.
var (
	logAMQPNoConfirms = logline.Risk{
		Event:   "watermill_amqp_no_confirms",
		Message: "WARNING: AMQP publisher does not wait for confirms",
		Detail:  "Publish returns before the broker has accepted the message, so a lost connection or a broker crash loses the message.",
		Remedy:  "Set Publish.ConfirmDelivery to true in the publisher's amqp.Config, or use the publisher of package router/rabbitmq.",
	}
	logAMQPQuorumMarshaler = logline.Risk{
		Event:   "watermill_amqp_quorum_marshaler",
		Message: "WARNING: AMQP marshaler cannot decode quorum queue redeliveries",
		Detail: "A quorum queue adds the numeric header x-delivery-count to a redelivery, and the default marshaler of watermill-amqp accepts only strings. " +
			"The subscriber nacks such a message until the queue's delivery limit removes it.",
		Remedy: "Set Marshaler to rabbitmq.Marshaler{}, or use the subscriber of package rabbitmq.",
	}
	logAMQPRecovery = logline.Risk{
		Event:   "watermill_amqp_recovery_enabled",
		Message: "WARNING: AMQP subscriber can ack unhandled messages",
		Detail: "With Recovery, amqp091 reopens a channel after a lost connection, and the channel's delivery tags start again at 1. " +
			"The ack of a message from before the loss can then remove another message from the queue.",
		Remedy: "Set Connection.AmqpConfig.Recovery to nil. watermill-amqp reconnects automatically without it.",
	}
	logKafkaAcks = logline.Risk{
		Event:   "kafka_producer_acks_unsafe",
		Message: "WARNING: Kafka publisher does not wait for replicas",
		Detail:  "Publish returns before the in-sync replicas have the message, so a failure of the partition leader loses the message.",
		Remedy:  "Set Producer.RequiredAcks to sarama.WaitForAll in OverwriteSaramaConfig.",
	}
	// Effect: Startup fails if the handler has an inbox, and otherwise only under Strict.
	logKafkaNewestOffset = logline.Risk{
		Event:   "kafka_initial_offset_newest",
		Message: "WARNING: Kafka subscriber starts at the newest offset",
		Detail: "If a partition has no committed offset, the subscriber skips the messages that are already in it. " +
			"This affects new consumer groups, new partitions, and every start of a subscriber without a consumer group.",
		Remedy: "If every replica must handle each message, set EnableInbox to router.Off. Otherwise set ConsumerGroup, and set Consumer.Offsets.Initial to sarama.OffsetOldest in OverwriteSaramaConfig. A new group then reads the whole topic.",
	}
	// Effect: Startup fails. For the subscriber of a handler without an inbox, it fails only under Strict.
	logNATSCore = logline.Risk{
		Event:   "nats_jetstream_disabled",
		Message: "WARNING: NATS without JetStream can lose messages",
		Detail:  "Core NATS does not store, confirm or redeliver messages.",
		Remedy:  "If every replica must handle each message, set EnableInbox to router.Off. Otherwise remove JetStream.Disabled, and create a stream for each topic.",
	}
	logNATSAutoAck = logline.Risk{
		Event:   "nats_manual_ack_missing",
		Message: "WARNING: NATS subscriber can ack unhandled messages",
		Detail:  "The NATS client acks a message when the subscriber stops waiting for the handler, at shutdown or after AckWaitTimeout. That message is lost.",
		Remedy:  "Add nats.ManualAck() to JetStream.SubscribeOptions.",
	}
	logNATSReconnectLimit = logline.Caution{
		Event:   "nats_reconnects_limited",
		Message: "WARNING: NATS client stops reconnecting during long outages",
		Detail:  "After its last reconnect attempt, by default after two minutes, the client stays disconnected until the process restarts.",
		Remedy:  "Connect with the option nats.MaxReconnects(-1), and without nats.NoReconnect().",
	}
	// Effect: Startup fails if the handler has an inbox, and otherwise only under Strict.
	logRedisNoGroup = logline.Risk{
		Event:   "redis_consumer_group_missing",
		Message: "WARNING: Redis subscriber has no consumer group",
		Detail:  "Redis does not record which messages were acked. By default, a restart skips all unhandled messages.",
		Remedy:  "If every replica must handle each message, set EnableInbox to router.Off. Otherwise set ConsumerGroup.",
	}
)

var (
	// LogQueueNotDurable is logged if Queue.Durable is false, unless the topology builder is
	// rabbitmq.ExistingTopology.
	//
	// Effect: Startup fails if the handler has an inbox.
	LogQueueNotDurable = logline.Risk{
		Event:   "rabbitmq_queue_not_durable",
		Message: "WARNING: the queue is not durable",
		Detail:  "A broker restart deletes the queue and its messages, including those that an outbox has marked as published.",
		Remedy:  "If every replica must handle each message, set EnableInbox to router.Off. Otherwise use NewDurablePubSubConfig or NewDurableQueueConfig for publisher and subscriber. Replace an existing queue, because its durability cannot change.",
	}
	// LogCompetingConsumers is logged if the queue already has a consumer when package rabbitmq subscribes.
	// That can be the replica's former consumer, if the broker has not yet detected the loss of its connection.
	// With watermill-amqp, the router detects only the subscriptions of router.Parallel.
	LogCompetingConsumers = logline.Advisory{
		Event:   "rabbitmq_competing_consumers",
		Message: "WARNING: competing consumers break the order of keys",
		Detail:  "The handler has an OrderingKey, but its queue has several consumers, and Queue.Arguments lacks x-single-active-consumer. Messages with the same key can run concurrently.",
		Remedy:  "Set x-single-active-consumer to true in Queue.Arguments. Replace an existing queue that was declared without it.",
	}
)
