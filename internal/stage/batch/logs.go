package batch

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

var (
	logSharedDriverUnsafe = logline.Info{
		Event:   "shared_transactions_driver_unsafe",
		Message: "WARNING: messages share no transaction, because this database driver is unsafe for it",
		Detail:  "Each message gets a separate transaction. With this driver and a shared transaction, a result set that one handler leaves open would corrupt the next handler's query results.",
		Remedy:  "Use lib/pq or pgx.",
	}
	logSharedUnguarded = logline.Info{
		Event:   "shared_transactions_unguarded",
		Message: "WARNING: messages share no transaction, because nothing guards these connections",
		Detail:  "Each message gets a separate transaction. This MySQL or MariaDB pool keeps running statements after a deadlock has rolled back the transaction. In a shared transaction, a handler that ignored the deadlock error would lose the writes of the other messages.",
		Remedy:  "Open the pool with mysqluow.Open. It lowers the lock timeout of all its queries from 50 to 5 seconds, unless the connection string sets innodb_lock_wait_timeout.",
	}
	logSharedMessageFailed = logline.Info{
		Event:   "shared_transaction_message_failed",
		Message: "A message has failed in a transaction that it shared",
		Detail:  "The shared transaction was rolled back. The failed message is retried in a separate transaction, and the others are retried together.",
	}
	logSharedLockTimeout = logline.Info{
		Event:   "shared_transaction_lock_timeout",
		Message: "Messages that shared a transaction are handled by themselves",
		Detail:  "The shared transaction timed out waiting for a lock, usually because another delivery is handling one of its messages. Each message is retried in a separate transaction.",
	}
	logSharingSuspended = logline.Info{
		Event:   "shared_transactions_suspended",
		Message: "Messages that shared a transaction are handled by themselves",
		Detail:  "The shared transaction was rolled back, and each message is retried in a separate transaction. Sharing is suspended for up to a minute, which lowers throughput.",
		Remedy:  "If this repeats, fix the error in the cause field.",
	}
	// The field "cause" has the reason.
	//
	// If one of the single calls fails, check its message. If all succeed, the error was temporary or
	// occurs only with several messages.
	logBatchRolledBack = logline.Info{
		Event:   "batch_rolled_back",
		Message: "Batch is rolled back and its messages are handled one by one",
		Detail:  "Each message is retried as a batch of one, in a separate transaction.",
	}
	logBatchCommitted = logline.Info{
		Event:   "batch_handler_committed",
		Message: "WARNING: the batch handler committed the transaction itself",
		Detail:  "The message is processed.",
		Remedy:  "Remove the commit from the batch handler. The unit of work commits the transaction.",
	}
	logBatchCommittedAndFailed = logline.Error{
		Event:   "batch_handler_committed_then_failed",
		Message: "The batch function committed the transaction itself and then failed",
		Detail:  "The inbox row is committed, so redeliveries are skipped. The message is stored as a dead letter with a reused- ID, whose replay runs the whole batch handler again.",
		Remedy:  "Remove the commit from the batch handler. Complete the remaining work, and discard the dead letter.",
	}
)

// The field "cause" has the reason.
var logSharedOutputSeparate = logline.Info{
	Event:   "shared_transaction_output_separate",
	Message: "Returned messages are inserted per handler call",
	Detail:  "The messages that the handlers of a shared transaction returned could not be inserted together. The transaction is retried, and for one minute each handler call inserts its own messages.",
}
