package router

import (
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
)

// Users match log messages by the prefixes listed in docs/operations/metrics.md, so do not change
// those prefixes.

// Log lines about a handler's settings. Most are logged when the handler subscribes.
var (
	logHandlerPlan = logline.Info{
		Event:   "handler_plan",
		Message: "Handler plan",
	}
	logInboxOffInProcess = logline.Info{
		Event:   "inbox_off_for_gochannel",
		Message: "The inbox is off for this handler",
		Detail:  "The subscriber is a GoChannel, which cannot redeliver after a restart. The inbox is off by default for GoChannel.",
		Remedy:  "To use the inbox, set EnableInbox to on.",
	}
	logInboxOff = logline.Risk{
		Event:   "inbox_off_for_broker",
		Message: "WARNING: the inbox is off for a transport that can redeliver",
		Detail:  "Messages are not deduplicated and may be processed twice.",
		Remedy:  "Turn EnableInbox on, or make the handler idempotent. The setting field shows where EnableInbox is turned off.",
	}
	logNoFormerNames = logline.Risk{
		Event:   "store_lacks_former_names",
		Message: "WARNING: the inbox store cannot look up former consumer names",
		Detail:  "Messages that were processed before Config.Service was set can be processed again.",
		Remedy:  pipeline.UnwrapRemedy + ". A new service has no former names, so it only needs to set Config.NewService.",
	}
	logNoStoredMessages = logline.Risk{
		Event:   "store_lacks_stored_delivery",
		Message: "WARNING: the inbox store cannot deliver stored messages",
		Detail:  "The router delivers neither replayed dead letters nor messages stored with Accept. Failed messages are retried without backoff.",
		Remedy:  pipeline.UnwrapRemedy + ".",
	}
	logPausesIgnored = logline.Risk{
		Event:   "retry_pauses_ignored",
		Message: "WARNING: Retry.Pauses has no effect",
		Detail:  "EnableAccepted is off, so the router cannot deliver delayed retries from the inbox. Failed messages are redelivered without backoff.",
		Remedy:  "Turn EnableAccepted on, or remove Retry.Pauses.",
	}
	logNoRetryQueue = logline.Risk{
		Event:   "dialect_lacks_retry_queue",
		Message: "WARNING: the dialect cannot store failed messages",
		Detail:  "The custom SQL dialect has no retry.sql, so there is no retry queue. Failed messages may be retried without backoff.",
		Remedy:  "Add retry.sql to the dialect.",
	}
	logMaxAttemptsWithoutPauses = logline.Risk{
		Event:   "max_attempts_without_pauses",
		Message: "WARNING: Retry.MaxAttempts without Retry.Pauses turns delayed retries off",
		Detail:  "Failed messages are redelivered without backoff.",
		Remedy:  "Set Retry.Pauses to a backoff schedule, or to an empty slice to keep this behavior without the warning.",
	}
	logOrderingUnknown = logline.Risk{
		Event:   "ordering_unknown",
		Message: "WARNING: failed messages lose their order",
		Detail:  "Later messages overtake a failed message during its backoff. The router cannot tell whether this subscriber delivers in order.",
		Remedy:  "Set SubscriberConfig.Ordered with router.Configure: On preserves the order, and Off accepts the reordering. Setting Retry.Aside to Off also preserves the order.",
	}
	logOrderingKeyMissing = logline.Risk{
		Event:   "ordering_key_missing",
		Message: "WARNING: a shutdown can reorder messages",
		Detail:  "The subscriber cannot requeue, so the router stores its unacked messages at shutdown. The router does not know their message groups.",
		Remedy:  "Set SubscriberConfig.OrderingKey to a function that returns the message's partition or group.",
	}
	logQueueBlocks = logline.Info{
		Event:   "failed_message_blocks_queue",
		Message: "WARNING: a failed message blocks this queue",
		Detail:  "A failed message stays unacked until its retry, which blocks the messages behind it. The subscriber is wrapped or unknown, so the router cannot tell whether their order matters.",
		Remedy:  "Set SubscriberConfig.Ordered with router.Configure: Off lets later messages overtake the failed message, and On keeps blocking them to preserve the order.",
	}
	logOrderedButConcurrent = logline.Risk{
		Event:   "ordered_subscriber_concurrent",
		Message: "WARNING: SubscriberConfig.Ordered is on, but the subscriber is concurrent",
		Detail:  "Ordered or the transport's properties ask for an order. The subscriber delivers several messages at a time, so their order is not preserved.",
		Remedy:  "Remove router.Parallel, and set InFlight to 1 if the subscriber has that setting.",
	}
	logParallelIgnored = logline.Info{
		Event:   "parallel_ignored",
		Message: "WARNING: Parallel opens only one Pub/Sub subscription",
		Detail:  "The subscriptions of a watermill-googlecloud subscriber share one receiver, which already delivers messages concurrently.",
		Remedy:  "Remove router.Parallel, and set ReceiveSettings.MaxOutstandingMessages.",
	}
	logDeadLettersHidden = logline.Info{
		Event:   "dead_letter_settings_hidden",
		Message: "WARNING: a wrapper hides the subscriber's dead-letter settings",
		Detail:  "The subscriber is configured for the broker's dead-letter exchange, but the application has wrapped the subscriber, so the router cannot rely on those settings. Failed messages are retried with backoff instead.",
		Remedy:  "To use the exchange, pass the unwrapped subscriber and add the wrapper with AddSubscriberDecorators. To keep the backoff and silence this warning, set Retry.Pauses.",
	}
	logBatchWithoutInbox = logline.Info{
		Event:   "shared_transaction_without_inbox",
		Message: "WARNING: Batch does nothing without the inbox",
		Detail:  "SubscriberConfig.Batch lets several messages share a transaction, which requires the inbox. This handler has none, so each message gets a separate transaction.",
		Remedy:  "Set Config.Inbox and turn EnableInbox on, or set Batch to 1.",
	}
	logFewInFlight = logline.Info{
		Event:   "in_flight_below_batch_size",
		Message: "WARNING: fewer messages are in flight than are to share a transaction",
		Detail:  "The subscriber's in-flight limit is below the configured number of messages per transaction, so transactions never reach that size.",
	}
	logKafkaContextValues = logline.Info{
		Event:   "kafka_context_values",
		Message: "WARNING: a failed message can block Kafka rebalances",
		Detail:  "A wrapper around the subscriber adds context values that a retry from the inbox would lack, so a failed message stays unacknowledged during its backoff.",
		Remedy:  "Set those values in a subscriber decorator or a middleware instead.",
	}
	logTopicWithoutOutbox = logline.Risk{
		Event:   "publish_topic_without_outbox",
		Message: "WARNING: handler has publish topic but no outbox",
		Detail:  "A delivery fails whenever the handler returns messages.",
		Remedy:  "Set Config.Outbox, and make sure that EnableOutbox is on for this handler.",
	}
	logNoForwarder = logline.Risk{
		Event:   "outbox_without_publisher",
		Message: "WARNING: router has no Publisher for the outbox",
		Detail:  "The messages that this handler returns are inserted into the outbox, but this router does not publish them.",
		Remedy:  "Set Config.Publisher. If another process runs the forwarder, add this event to Config.AcceptWarnings.",
	}
	logHandlerHidden = logline.Risk{
		Event:   "handler_hidden_by_watermill",
		Message: "WARNING: this version of Watermill hides a handler",
		Detail:  "With this version of Watermill, the router cannot discover the handler's name before its first message. Failed messages are retried without backoff, and replays are not delivered.",
		Remedy:  "Wrap the handler's subscriber with router.Configure.",
	}
	logNoTransactionToJoin = logline.Error{
		Event:   "joiner_found_no_transaction",
		Message: "Joiner finds no transaction in the message",
		Detail:  "SubscriberConfig.Joiner did not find the subscriber's transaction in the message's context. The handler runs in a separate transaction, which does not commit atomically with the subscriber's.",
		Remedy: "Use the Joiner for the subscriber's package and version " +
			"(wmsqluow for watermill-sql/v3, wmsqlv4 for watermill-sql/v4), or remove the Joiner.",
	}
)

// Lines of the startup checks and the background workers.
var (
	logCouldShare = logline.Info{
		Event:   "shared_transactions_available",
		Message: "Messages could share transactions",
		Detail:  "Handling several messages in one transaction can increase the throughput of these consumers.",
		Remedy: "Set SubscriberConfig.Batch to 100 for a handler that has no effects outside this database and " +
			"changes no transaction settings (SET LOCAL). For any other handler, set Batch to 1 to silence this line.",
	}
	logDatabaseCheckFailed = logline.Info{
		Event:   "database_settings_check_failed",
		Message: "Database settings could not be checked",
		Detail:  "The router starts without checking for settings that can lose messages.",
	}
	logDatabaseUnsafe = logline.Risk{
		Event:   "database_can_lose_messages",
		Message: "WARNING: the database can lose messages",
		Detail:  "A database setting can cause messages to be lost. The cause field describes the setting, and the remedy field the fix.",
	}
	logDatabaseDisruptive = logline.Risk{
		Event:   "database_setting_disrupts_delivery",
		Message: "WARNING: a database setting can disrupt delivery",
		Detail:  "A MySQL setting can reject writes, reorder messages or repeat leased handlers. No messages are lost. The cause field describes the setting, and the remedy field the fix.",
	}
	logIndexesMissing = logline.Info{
		Event:   "indexes_missing",
		Message: "WARNING: indexes are missing",
		Detail:  "Some statements slow down as the tables grow. Run watermill-inbox migrate up, or call migrate.BuildIndexes.",
	}
	logPoolChurn = logline.Info{
		Event:   "connection_pool_churn",
		Message: "WARNING: the database's pool closes connections that the next transactions need",
		Detail:  "The connection pool keeps closing and reopening connections, which slows transactions down.",
	}
	logPurgeFailed = logline.Error{
		Event:   "purge_failed",
		Message: "Purge of old rows failed",
		Detail:  "The purge is retried at the next interval.",
	}
	logBacklogCheckFailed = logline.Info{
		Event:   "backlog_check_failed",
		Message: "Inbox backlog could not be checked",
		Detail:  "The check for unprocessed or dead inbox messages that have no handler is retried in 5 minutes.",
	}
	logBacklogFormerName = logline.Risk{
		Event:   "backlog_under_former_name",
		Message: "WARNING: messages wait for a consumer that has this handler's name",
		Detail:  "The inbox has messages whose consumer is the handler's name without the Config.Service prefix. This router uses the prefixed name, so it does not deliver them.",
		Remedy:  "If they belong to this service, set SubscriberConfig.Consumer to the handler's name.",
	}
	logBacklogNoHandler = logline.Info{
		Event:   "backlog_without_handler",
		Message: "WARNING: stored messages have no handler in this router",
		Detail:  "The inbox has unprocessed or dead messages for the consumer in the consumer field, but no handler in this router receives them.",
		Remedy: "Unless another process handles them, add a handler with the inbox enabled. " +
			"Set the handler's SubscriberConfig.Consumer to that consumer. If the topic field is not empty, subscribe the handler to that topic.",
	}
	logBacklogOtherService = logline.Info{
		Event:   "backlog_of_other_service",
		Message: "The inbox has messages of another service",
		Detail:  "The messages are unprocessed or dead. This is normal if several services share the tables.",
	}
)

// Lines about the end of a subscription or of the router.
var (
	logSubscriptionEnded = logline.Error{
		Event:   "subscription_ended",
		Message: "Subscription has ended by itself",
		Detail:  "The subscription ended unexpectedly, so its handler receives no more messages.",
		Remedy:  "Check the subscriber's log lines, then restart the process.",
	}
	logHandlerInterrupted = logline.Error{
		Event:   "handler_interrupted_at_close_timeout",
		Message: "Handler is interrupted at the close timeout",
		Detail:  "The handler's context is canceled, which rolls back any open transaction. Its unfinished messages will be redelivered.",
		Remedy:  "Raise CloseTimeout so that all messages in flight can finish.",
	}
	logCloseTimedOut = logline.Error{
		Event:   "router_close_timed_out",
		Message: "Router did not close in time",
		Detail:  "A handler is still running.",
		Remedy:  "Add a timeout to the handler, or raise CloseTimeout.",
	}
)
