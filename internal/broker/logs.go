package broker

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// The router logs these lines from [Traits.Warnings]. Users match log messages by the prefixes
// listed in docs/reference/log-events.md, so do not change those prefixes.
var (
	logSQLQueueLosesMessages = logline.Risk{
		Event:   "watermill_sql_queue_loses_messages",
		Message: "WARNING: watermill-sql v4 queue schema can lose messages",
		Detail: "The subscriber fetches several rows at a time and deletes all of them once one is acked. If a handler then exceeds the AckDeadline, its message and the remaining fetched messages are lost. " +
			"With SubscriberConfig.Joiner, fetched but unhandled messages are also lost whenever the service stops.",
		Remedy: "Set SubscribeBatchSize to 1 in the queue schema. If you replace the schema of NewDelayedPostgreSQLSubscriber, copy its GenerateWhereClause to keep the delays.",
	}
	// Queue.Arguments has no x-dead-letter-exchange. If a policy sets the exchange, set
	// SubscriberConfig.Transport.Nack to NackDeadLetters.
	logNoRequeue = logline.Caution{
		Event:   "watermill_amqp_discards_nacks",
		Message: "WARNING: Consume.NoRequeueOnNack is set",
		Detail:  "watermill-amqp does not requeue a nacked message. The message is lost unless the queue has a dead-letter exchange. A handler with an inbox therefore stores or holds a failed message instead of nacking it.",
		Remedy:  "Give the queue a dead-letter exchange, or remove the setting.",
	}
	// The subscriber's transport properties state NackDiscards.
	logNackDiscards = logline.Risk{
		Event:   "subscriber_discards_nacks",
		Message: "WARNING: this subscriber discards nacked messages",
		Detail:  "The router stores or holds a failed message instead of nacking it. The message is lost if the router can neither store nor handle it at shutdown.",
		Remedy:  "Configure the broker to requeue or dead-letter nacked messages.",
	}
	logUnknownAMQPVersion = logline.Caution{
		Event:   "watermill_amqp_version_unknown",
		Message: "WARNING: the settings of this subscriber version cannot be read",
		Detail:  "The router cannot read Consume.NoRequeueOnNack from this version of watermill-amqp, and assumes that a nack discards the message. If the handler has an inbox, failed messages stay in the inbox and do not go to the broker's dead-letter exchange.",
		Remedy:  "Upgrade watermill-inbox, or set SubscriberConfig.Transport.Nack.",
	}
	logUnknownSQLVersion = logline.Caution{
		Event:   "watermill_sql_version_unknown",
		Message: "WARNING: the settings of this subscriber version cannot be read",
		Detail:  "The router cannot check whether a watermill-sql queue schema can lose messages.",
		Remedy:  "Upgrade watermill-inbox. Until then, make sure that a queue schema has SubscribeBatchSize 1.",
	}
)
