package ambient

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logContextLost = logline.Advisory{
	Event:   "context_lost",
	Message: "WARNING: database call lacks the transaction's context",
	Detail:  "A handler did not pass the context of its transaction. An ambient database refuses the call. With Do, TxOr or a dry run, its writes are not rolled back, so a retry repeats them. Each path of calls is logged once.",
	Remedy:  "Pass the message's context through the calls in the call_site field, or uow.Detach(ctx) to commit the call separately.",
}

var logLimitMisplaced = logline.Advisory{
	Event:   "ambient_limit_misplaced",
	Message: "WARNING: connection limit is on the ambient database",
	Detail:  "SetMaxOpenConns was called on the result of uow.Ambient. That limit does not apply to the transactions of handlers, to detached calls, or to the library.",
	Remedy:  "Call SetMaxOpenConns on the pool that you pass to uow.SQL or uow.SQLX. GORM's DB method returns the ambient database.",
}

// The findings of uow.DryRun.
var (
	logNotAtomic = logline.Advisory{
		Event:   "dry_run_not_atomic",
		Message: "WARNING: dry run: writes are not yet atomic",
		Detail:  "With uow.DryRun, every call runs on the pool. Its writes are not rolled back with the handler, so a retry repeats them.",
		Remedy:  "Review the other dry_run events and context_lost, and then remove uow.DryRun.",
	}
	logCommit = logline.Advisory{
		Event:   "dry_run_commit",
		Message: "WARNING: dry run: Commit would not commit",
		Detail:  "In a handler, this Commit only releases a savepoint. Other connections see its writes after the handler has returned. A mutex or other lock that is released before then no longer protects them.",
		Remedy:  "If a lock surrounds this transaction, use SELECT ... FOR UPDATE or pg_advisory_xact_lock instead, or take the lock in a middleware. Move code that needs the committed data to uow.AfterCommit. Otherwise change nothing.",
	}
	logRollback = logline.Advisory{
		Event:   "dry_run_rollback",
		Message: "WARNING: dry run: transaction was not committed",
		Detail:  "The handler succeeded without committing the transaction that begins here. It would fail if the transaction stays open, or if the rollback also undoes a write or an outgoing message that was not part of it.",
		Remedy:  "Call Rollback before you write outside this transaction or publish a message. If the code already does so, change nothing.",
	}
	logErrorTolerated = logline.Advisory{
		Event:   "dry_run_error_tolerated",
		Message: "WARNING: dry run: handler tolerates a failed statement",
		Detail:  "This statement failed, and the handler then succeeded. On PostgreSQL, the failure would abort the handler's transaction, and the message would become dead.",
		Remedy:  "Avoid the error, for example with ON CONFLICT. Alternatively, run the statement in a nested work.Do, return its error from the callback, and ignore it outside.",
	}
	logCanceled = logline.Advisory{
		Event:   "dry_run_canceled",
		Message: "WARNING: dry run: statement was canceled",
		Detail:  "The context of this statement was canceled or timed out. A handler cannot succeed after a running statement was canceled, even in a nested work.Do.",
		Remedy:  "If the handler continues after this error, pass uow.Detach(ctx) to run the statement on the pool. Otherwise change nothing.",
	}
	logConn = logline.Advisory{
		Event:   "dry_run_conn",
		Message: "WARNING: dry run: *sql.Conn would behave differently",
		Detail:  "In a handler, a *sql.Conn shares the session of the transaction, and a Conn that was used outside that transaction is refused. A session lock that the handler releases ends before its writes commit.",
		Remedy:  "Replace session locks with SELECT ... FOR UPDATE or pg_advisory_xact_lock. Replace session settings with SET LOCAL. Run these statements in a transaction that the handler begins.",
	}
	logIsolation = logline.Advisory{
		Event:   "dry_run_isolation",
		Message: "WARNING: dry run: isolation level would not apply",
		Detail:  "A transaction inside a handler is a savepoint, and has the isolation level of the handler.",
		Remedy:  "Set SubscriberConfig.Isolation to the level that this call needs. Outside handlers, pass uow.At to work.Do.",
	}
	logRefused = logline.Advisory{
		Event:   "dry_run_refused",
		Message: "WARNING: dry run: statement would be refused",
		Detail:  "This statement cannot run in the transaction of a handler.",
		Remedy:  "Follow the advice in the error, or pass uow.Detach(ctx) to run the statement on the pool.",
	}
)
