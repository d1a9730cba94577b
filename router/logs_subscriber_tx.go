package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var (
	logJoinerMissing = logline.Risk{
		Event:   "joiner_missing",
		Message: "WARNING: handler uses watermill-sql's transaction without Joiner",
		Detail:  "The router interrupted the handler before its first write, and now runs it in that transaction. This repeats after each startup, as do the handler's earlier calls to other services.",
		Remedy:  "Set SubscriberConfig.Joiner to wmsqlv4.Joiner for watermill-sql/v4, or to wmsqluow.Joiner for v3.",
	}
	logSQLWrapped = logline.Risk{
		Event:   "watermill_sql_wrapped",
		Message: "WARNING: a wrapped watermill-sql subscriber has no Joiner",
		Detail:  "The router cannot see whether the wrapper calls TxFromContext. If the wrapper lets the handler write to that transaction, a crash can lose those writes.",
		Remedy:  "Set SubscriberConfig.Joiner to wmsqlv4.Joiner for watermill-sql/v4, or to wmsqluow.Joiner for v3. If the wrapper does not use the transaction, you can instead add this event to Config.AcceptWarnings.",
	}
	logHandlerNeedsJoiner = logline.Error{
		Event:   "handler_needs_joiner",
		Message: "Handler stopped because it needs a Joiner",
		Detail:  "No write is lost, and the messages stay in their topic. Liveness fails, and Run returns this error.",
		Remedy:  "Set SubscriberConfig.Joiner, which requires transactional mode without Batch. If the handler writes to another database than the inbox's, set SubscriberConfig.EnableInbox to router.Off instead.",
	}
	logStoredMessageNeedsJoiner = logline.Error{
		Event:   "stored_message_needs_joiner",
		Message: "Stored message has no watermill-sql transaction",
		Detail:  "The message comes from the inbox table, for example after a replay, so TxFromContext finds no transaction.",
		Remedy:  "Set SubscriberConfig.Joiner, which provides a transaction for such messages. Then replay the message if it is dead.",
	}
)
