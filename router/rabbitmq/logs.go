package rabbitmq

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// Users match log messages by the prefixes listed in docs/reference/log-events.md, so do not change
// those prefixes.

// Lines about a connection.
var (
	// A connection was opened or reopened.
	logConnected = logline.Info{
		Event:   "rabbitmq_connected",
		Message: "Connected to RabbitMQ",
	}
	logNodeSkipped = logline.Info{
		Event:   "rabbitmq_node_skipped",
		Message: "WARNING: RabbitMQ node was skipped",
		Detail:  "Connecting to this node failed or was slow, so another node is used.",
		Remedy:  "Check the node and its address.",
	}
	logAccessDenied = logline.Info{
		Event:   "rabbitmq_access_denied",
		Message: "WARNING: RabbitMQ denied access; renewing the credentials",
		Detail:  "The credentials may have expired, so the connection is closed and reopened with new ones.",
		Remedy:  "Check the user's permissions if this repeats.",
	}
	logConnectionLost = logline.Error{
		Event:   "rabbitmq_connection_lost",
		Message: "The connection to RabbitMQ is lost",
		Detail:  "The connection is reopened when it is next needed.",
		Remedy:  "Check the broker if no rabbitmq_connected event follows.",
	}
	logBlocked = logline.Error{
		Event:   "rabbitmq_blocked",
		Message: "RabbitMQ has blocked its publishers",
		Detail:  "The broker has a resource alarm. Publishing resumes automatically when the alarm clears.",
		Remedy:  "Free memory or disk space on the broker.",
	}
	// The resource alarm has cleared.
	logUnblocked = logline.Info{
		Event:   "rabbitmq_unblocked",
		Message: "RabbitMQ has unblocked its publishers",
	}
	logTimeout = logline.Info{
		Event:   "rabbitmq_timeout",
		Message: "WARNING: RabbitMQ has not answered in time",
		Detail:  "An operation timed out, so the connection is closed forcibly.",
		Remedy:  "Check whether the broker is overloaded, frozen or blocked by a resource alarm.",
	}
	logCloseTimeout = logline.Info{
		Event:   "rabbitmq_close_timeout",
		Message: "WARNING: RabbitMQ has not answered in the time that closing may take",
		Detail:  "Close timed out, so the connection is closed forcibly.",
		Remedy:  "Check the broker.",
	}
	logConnectionCloseFailed = logline.Debug{
		Event:   "rabbitmq_connection_close_failed",
		Message: "RabbitMQ connection did not close cleanly",
	}
)

// Lines about a subscription.
var (
	// Effect: Startup fails, unless the handler has an inbox that can store messages near the limit.
	logDefaultDeliveryLimit = logline.Risk{
		Event:   "rabbitmq_default_delivery_limit",
		Message: "WARNING: quorum queue has no explicit delivery limit",
		Detail:  "RabbitMQ 4 drops a message after 20 redeliveries, and the queue's arguments name no dead-letter exchange. Only a router with an inbox stores a message before that happens.",
		Remedy:  "Set x-delivery-limit to 1000000 in Queue.Arguments. For an existing queue, set the limit with a policy and in SubscriberConfig.DeliveryLimit.",
	}
	logUnlimitedReorders = logline.Risk{
		Event:   "rabbitmq_unlimited_queue_reorders",
		Message: "WARNING: a negative x-delivery-limit breaks the order",
		Detail:  "A quorum queue without a delivery limit puts a returned message at its end, so neither InFlight 1 nor OrderingKey preserves the order across restarts.",
		Remedy:  "Set x-delivery-limit to 1000000.",
	}
	logDelayedRetryReorders = logline.Risk{
		Event:   "rabbitmq_delayed_retry_reorders",
		Message: "WARNING: x-delayed-retry-type breaks the order",
		Detail:  "The queue delays a returned message and delivers later messages meanwhile, so the order is lost at a restart or reconnect.",
		Remedy:  "Use a queue without x-delayed-retry-type, and set the backoff in the router's Retry.Pauses.",
	}
	logRescued = logline.Info{
		Event:   "rabbitmq_messages_rescued",
		Message: "WARNING: storing messages near the delivery limit",
		Detail:  "Messages have used half of the queue's delivery limit. They are moved to the inbox's retry queue and handled from there.",
		Remedy:  "Check whether the service is crashing or restarting repeatedly.",
	}
	// RabbitMQ drops a message when it exceeds the limit.
	logNearDeliveryLimit = logline.Advisory{
		Event:   "rabbitmq_near_delivery_limit",
		Message: "WARNING: the broker may soon drop messages",
		Detail:  "Messages have used half of the queue's delivery limit, and the handler cannot store them in an inbox.",
		Remedy:  "Raise the queue's delivery limit, or give the queue a dead-letter exchange.",
	}
	logNoDeadLetterExchange = logline.Caution{
		Event:   "rabbitmq_no_dead_letter_exchange",
		Message: "WARNING: Consume.NoRequeueOnNack is set",
		Detail:  "Queue.Arguments has no x-dead-letter-exchange. Unless a policy sets that exchange, a nacked message is lost.",
		Remedy:  "Set a dead-letter exchange in Queue.Arguments or with a policy.",
	}
	logConsumerStopped = logline.Error{
		Event:   "rabbitmq_consumer_stopped",
		Message: "Consuming from RabbitMQ has stopped; it goes on by itself",
		Detail:  "The subscription was interrupted and resumes automatically.",
		Remedy:  "Check the broker if no rabbitmq_consumer_resumed event follows.",
	}
	// An interrupted subscription has resumed.
	logConsumerResumed = logline.Info{
		Event:   "rabbitmq_consumer_resumed",
		Message: "Consuming from RabbitMQ again",
	}
	logConsumeFailed = logline.Error{
		Event:   "rabbitmq_consume_failed",
		Message: "RabbitMQ's queue cannot be consumed",
		Detail:  "The subscriber retries with backoff.",
		Remedy:  "Check that the broker is reachable, the queue exists and the user has permission to use it.",
	}
	logChannelCloseFailed = logline.Error{
		Event:   "rabbitmq_channel_close_failed",
		Message: "RabbitMQ's channel was not closed in good order",
		Detail:  "The channel did not close cleanly. The broker redelivers any unacked messages.",
	}
	logEndedWithUnacked = logline.Info{
		Event:   "rabbitmq_subscription_ended_with_unacked",
		Message: "WARNING: subscription ended with unacked messages",
		Detail:  "Handlers were still running after the subscriber's CloseTimeout. The broker redelivers their messages.",
	}
	// The subscriber is used without router.Router, so the message cannot be stored as a dead letter.
	logUnmarshalFailed = logline.Error{
		Event:   "rabbitmq_unmarshal_failed",
		Message: "Message cannot be unmarshaled and is rejected",
		Detail:  "The message goes to the queue's dead-letter exchange, or is lost if there is none.",
		Remedy:  "Fix the marshaler.",
	}
	logUndecodable = logline.Error{
		Event:   "rabbitmq_undecodable_message",
		Message: "A message that Go's driver cannot read has ended the connection",
		Detail:  "The AMQP driver closed the connection because it could not decode a message. To find the message's queue, each subscription now gets a separate connection.",
		Remedy:  "Wait for the rabbitmq_queue_blocked event, which names the queue that has the message.",
	}
	logQueueBlocked = logline.Error{
		Event:   "rabbitmq_queue_blocked",
		Message: "RabbitMQ has a message at the head of this queue that Go's driver cannot read",
		Detail:  "The AMQP driver cannot decode the message, for example because it has too many headers. It blocks all messages behind it.",
		Remedy:  "Remove the message from the queue with RabbitMQ's management tools.",
	}
)
