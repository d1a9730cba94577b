package single

import (
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// WithDeadlockRemedy replaces the remedy of line if err is a deadlock.
func WithDeadlockRemedy(line logline.Info, err error) logline.Info {
	const (
		postgresDeadlock = "40P01"
		mySQLDeadlock    = 1213
	)

	code := introspect.CodeOf(err)
	if code.SQLState == postgresDeadlock || code.MySQL == mySQLDeadlock {
		line.Remedy = "If this deadlock repeats, make all handlers lock rows in a fixed order, for example by ID. A handler holds its row locks until its transaction ends."
	}
	return line
}

var (
	logTimedOutInQueue = logline.Error{
		Event:   "delivery_timed_out_before_handler",
		Message: "Message has waited longer than its time-out allows",
		Detail:  "The deadline of the message's context passed before its handler started. The message will be redelivered.",
		Remedy:  "Raise the timeout that sets this deadline, or reduce the number of messages in flight.",
	}
	logFormerNameLookupFailed = logline.Error{
		Event:   "former_consumer_lookup_failed",
		Message: "Nobody can tell whether the message was handled under the consumer's former name",
		Detail:  "The duplicate check under the consumer's former name failed. The former name is the one used before Config.Service was set. The message stays unacked while the check is retried.",
		Remedy:  "Check the database.",
	}
	logTablesMissing = logline.Error{
		Event:   "tables_missing",
		Message: "Tables are missing, the delivery is held",
		Detail:  "The message stays unacked and is retried until the tables exist.",
		Remedy:  "Run the migrations. With SQLite, use a file: an in-memory database is separate for each connection.",
	}
	// The field "error" has the database's error. After a deadlock, the remedy is to lock rows in a fixed order.
	logTransactionConflict = logline.Info{
		Event:   "transaction_conflict",
		Message: "The transaction met another one and is tried again",
		Detail:  "The transaction conflicted with another transaction and is being retried.",
		Remedy:  "If this repeats, check whether the handler writes directly on the pool instead of through uow.Tx.",
	}
	logHandlerCommitted = logline.Info{
		Event:   "handler_committed",
		Message: "WARNING: the handler committed the transaction itself; the message is handled",
		Remedy:  "Remove the commit from the handler. The unit of work commits the transaction.",
	}
	logHandlerCommittedAndFailed = logline.Error{
		Event:   "handler_committed_then_failed",
		Message: "The handler committed the transaction itself and then failed",
		Detail:  "The inbox row is committed, so redeliveries are skipped. The message is stored as a dead letter with a reused- ID, whose replay runs the whole handler again.",
		Remedy:  "Remove the commit from the handler. Complete the remaining work, and discard the dead letter.",
	}
	// A deadlock is one possible cause.
	logJoinedRolledBack = logline.Info{
		Event:   "joined_transaction_rolled_back",
		Message: "WARNING: unusable joined transaction was rolled back",
		Detail:  "The handler ran in the subscriber's transaction, which cannot continue after this error. The message will be redelivered in a new transaction.",
	}
	logJoinedNotHandled = logline.Debug{
		Event:   "joined_transaction_unusable",
		Message: "Handler not run: joined transaction is unusable",
		Detail:  "The subscriber's transaction, in which the handler would run, has failed and is rolled back. The message will be redelivered in a new transaction.",
	}
	logHandlerIgnoresContext = logline.Error{
		Event:   "handler_ignores_cancellation",
		Message: "Handler goes on although its context has ended",
		Detail:  "The handler is still running after its context was canceled. The subscriber's transaction, in which the handler runs, is rolled back so that partial writes cannot be committed.",
		Remedy:  "Make the handler return when its context is canceled.",
	}
)
