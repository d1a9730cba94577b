package ambient

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var logContextLost = logline.Advisory{
	Event:   "context_lost",
	Message: "WARNING: database call lacks the transaction's context",
	Detail:  "A call or a published message did not get the context of its transaction, or that transaction has ended or is on another pool. The call fails, and so does its handler or Do callback, even if it ignores the error. A read-only Do still runs. So do the calls of a dry run, whose writes and messages a retry repeats. Each path of calls is logged once.",
	Remedy:  "Pass the message's context through the calls in the call_site field, and set it on each published message. To commit separately, pass uow.Detach(ctx), and set AutoCommit on the outbox's publisher. A detached call cannot see the handler's writes, and waits for its row locks.",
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
		Detail:  "With uow.DryRun, every call runs on the pool. Its writes are not rolled back with the handler, so a retry repeats them. Messages in the handler's transaction are rolled back, so a retry that finds those writes can lose them.",
		Remedy:  "Set SeparateInDryRun on the outbox publishers whose messages describe those writes. Review the other dry_run events and context_lost, and then remove uow.DryRun.",
	}
	// The fields "topic" and "message_uuid" describe the first message that was skipped at the call site. For messages
	// that a handler returns, the field "call_site" names that handler.
	logDuplicateSkipped = logline.Advisory{
		Event:   "dry_run_duplicate_skipped",
		Message: "WARNING: dry run: outbox skipped a duplicate",
		Detail:  "The outbox already has a message with this topic and ID, or with this idempotency key. The call returned no error, but the message is not published again. The outbox also skips it after the dry run, without a warning.",
		Remedy:  "If the message must be sent again, as by a poller or a resend button, give it a new ID and, if it has one, a new idempotency key. If the call only repeats an event, as in a handler's retry, change nothing.",
	}
	// The field "err" names the invalid field and its limit. The line is logged once per call site and topic, also by
	// the inbox's Accept and publisher.
	logMessageInvalid = logline.Advisory{
		Event:   "dry_run_message_invalid",
		Message: "WARNING: dry run: message was rejected",
		Detail:  "The message exceeds a limit of the store or is invalid, although a broker may accept it. The call returned an error, and none of its messages was stored. The store also rejects it after the dry run, without a warning.",
		Remedy:  "For a large payload, pass MaxPayload to the store's New function, or send a reference to the data. Otherwise correct the field that the error names.",
	}
	logCommit = logline.Advisory{
		Event:   "dry_run_commit",
		Message: "WARNING: dry run: Commit would not commit",
		Detail:  "In a handler, this Commit only releases a savepoint. Other connections see its writes after the handler has returned, so a mutex or session lock no longer protects them. SET LOCAL lasts until then, and deferred constraints are checked then.",
		Remedy:  "Replace a lock around this transaction with SELECT ... FOR UPDATE at Read Committed, or move it to a middleware. Restore local settings before Commit. Move code that needs the committed data to uow.AfterCommit or another handler. See docs/repositories.md.",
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
		Remedy:  "Avoid the error, for example with ON CONFLICT. Alternatively, when you remove uow.DryRun, run the statement in a nested work.Do, return its error from the callback, and ignore it outside.",
	}
	logCanceled = logline.Advisory{
		Event:   "dry_run_canceled",
		Message: "WARNING: dry run: statement was canceled",
		Detail:  "The context of this statement was canceled or timed out. A handler cannot succeed after a running statement was canceled, even in a nested work.Do.",
		Remedy:  "If the handler must continue after this error, pass uow.Detach(ctx) to run the statement on the pool. A detached call cannot see the handler's writes, and waits for its row locks.",
	}
	logConn = logline.Advisory{
		Event:   "dry_run_conn",
		Message: "WARNING: dry run: *sql.Conn would behave differently",
		Detail:  "In a handler, a *sql.Conn shares the session of the transaction, and a Conn that was used outside that transaction is refused. A session lock that the handler releases ends before its writes commit.",
		Remedy:  "Replace a session lock with SELECT ... FOR UPDATE in a transaction at Read Committed, or move it to a middleware. Apply and restore settings in a transaction that the handler begins. See docs/repositories.md.",
	}
	logIsolation = logline.Advisory{
		Event:   "dry_run_isolation",
		Message: "WARNING: dry run: isolation level would not apply",
		Detail:  "A transaction inside a handler is a savepoint, and has the isolation level of the handler. Above Read Committed, a statement after a lock still reads the handler's old snapshot.",
		Remedy:  "Choose one level for all of the handler's transactions, and set SubscriberConfig.Isolation, or uow.At for work.Do. Above Read Committed, UPDATE a row instead of only taking a lock.",
	}
	logRejected = logline.Advisory{
		Event:   "dry_run_rejected",
		Message: "WARNING: dry run: statement would be rejected",
		Detail:  "This statement cannot run in the transaction of a handler.",
		Remedy:  "Follow the advice in the error, or run the statement in a leased handler.",
	}
)
