package attempts

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Handler failures and retries.
var (
	logRunFailed = logline.Debug{
		Event:   "handler_run_failed",
		Message: "A try of the handler failed; its work is rolled back",
		Detail:  "One run of the handler failed. If the error and Retry.Tries allow, the handler runs again in the same delivery after a short delay. Remote calls and other writes outside the message's transaction, as in leased mode, are not rolled back.",
	}
	// A failed delivery logs this line, and repeats are summarized. To count failed deliveries, add up the
	// field "count", which is 1 if it is missing.
	logHandlerFailed = logline.Error{
		Event:   "handler_failed",
		Message: "Handler failed; its work is rolled back",
		Detail:  "The handler will not run again in this delivery. The message is retried later or dead-lettered. Remote calls and other writes outside the message's transaction, as in leased mode, are not rolled back. If middleware_failed_after_commit follows, only a middleware has failed, and the handler's work is committed.",
	}
	logRetryScheduled = logline.Debug{
		Event:   "retry_scheduled",
		Message: "Message has failed and is tried again later",
		Detail:  "The message's next retry is due at the time in the next_try_at field.",
	}
	logFailureNotRecorded = logline.Error{
		Event:   "failure_count_write_failed",
		Message: "The failures of a message could not be written",
		Detail:  "The message's failure count or its entry in the retry queue could not be updated. With a wrong count, the message may become a dead letter earlier or later than configured.",
		Remedy:  "Check the database.",
	}
	logFailureWriteDelayed = logline.Error{
		Event:   "failure_write_delayed",
		Message: "Storing a failure timed out and is retried",
		Detail:  "The transaction that stores a failure count, a retry or a dead message could not begin within 30 seconds, or has waited for a canceled statement that MySQL or MariaDB is still running. The message stays unacked, and its handler does not run again during the wait.",
		Remedy:  "Check for a full connection pool, and for slow handlers that hold the consumer's share of it. On MySQL and MariaDB, also check for slow statements.",
	}
	logFailedMessageNotStored = logline.Error{
		Event:   "failed_message_not_stored",
		Message: "Failed message could not be stored",
		Detail:  "The message could not be written to the retry queue or stored as a dead letter. It is not acked and will be retried with backoff.",
		Remedy:  "Check the database and its size limits.",
	}
	logOrderingLookupFailed = logline.Error{
		Event:   "ordering_key_lookup_failed",
		Message: "Nobody can tell whether an earlier message of the ordering key waits",
		Detail:  "The lookup for earlier messages with the same ordering key failed. The message stays unacked while the lookup is retried.",
		Remedy:  "Check the database.",
	}
)

// Dead letters.
var (
	logDeadAfterAttempts = logline.Error{
		Event:   "message_dead_attempts_exhausted",
		Message: "Message has failed too often and is kept as a dead inbox row",
		Detail:  "The message has exhausted its attempts and is stored as a dead letter.",
		Remedy:  "Fix the cause, then replay the message.",
	}
	logDeadPermanently = logline.Error{
		Event:   "message_dead_permanent_error",
		Message: "Message has failed for good and is kept as a dead inbox row",
		Detail:  "The message failed with a permanent error and is stored as a dead letter.",
		Remedy:  "Fix the cause, then replay the message.",
	}
	logDeadAfterCrashes = logline.Error{
		Event:   "message_dead_after_crashes",
		Message: "Message has ended the process too often and is kept as a dead inbox row",
		Detail:  "The message has exhausted its attempts or reached the limit of expired leases. Its last delivery never finished, probably because the process crashed. It is stored as a dead letter.",
		Remedy:  "Find and fix the cause of the crash, then replay the message.",
	}
	logDeadInvalid = logline.Error{
		Event:   "message_dead_invalid",
		Message: "Message cannot be handled and is kept as a dead inbox row",
		Detail:  "The message cannot be decoded, has no ID, has an invalid ID, tenant or idempotency key, or has the ID of a different message. It is stored as a dead letter.",
		Remedy:  "Fix the producer, the marshaler or the key function; the error shows which.",
	}
	logDeadReusedCompensatedID = logline.Error{
		Event:   "message_dead_reused_id",
		Message: "Message reuses the ID of a compensated message",
		Detail:  "Another payload with this ID is dead, and its dead hook has committed. This message is stored as a separate dead letter, without the hook.",
		Remedy:  "Discard it if it is a duplicate. Otherwise replay it by its row number.",
	}
	logDeadIDChanged = logline.Error{
		Event:   "middleware_changes_message_id",
		Message: "Message is dead because its ID changed",
		Detail:  "A middleware changed the message's ID or split the message, which can disable deduplication. The handler did not run with the new ID. The message is stored as a dead letter, and the dead hook does not run.",
		Remedy:  "Compute the ID from the delivered message in MessageID, and split messages in the handler. Then replay the message.",
	}
	logDeadAfterCommit = logline.Error{
		Event:   "message_dead_after_commit",
		Message: "Message failed after its commit and is dead",
		Detail:  "The message's transaction has committed, but the handler or a middleware failed afterward. The message is stored as a dead letter, and the dead hook does not run.",
		Remedy:  "Check which work remains; the error says what a replay does.",
	}
	logDeadAfterSuccess = logline.Error{
		Event:   "message_dead_after_success",
		Message: "Leased handler succeeded, but its message is dead",
		Detail:  "A leased handler returned nil after its timeout, or the transaction that records its success kept failing. Its OnComplete functions and outgoing messages have not committed. The handler does not run again, the dead hook does not run, and duplicates of the message are skipped.",
		Remedy:  "Fix the cause. Then replay the message if its remote call is idempotent; otherwise, record the result yourself, and discard the message.",
	}
	logDeadAckedEarly = logline.Error{
		Event:   "message_dead_acked_early",
		Message: "Message was acked too early and is dead",
		Detail:  "The message was acked before it was handled, so it cannot be redelivered after this failure. It is stored as a dead letter, and the dead hook does not run.",
		Remedy:  "Remove InstantAck or the early call of Ack, then replay the message.",
	}
	logDeadLetterTopic = logline.Error{
		Event:   "message_to_dead_letter_topic",
		Message: "Message failed for good and goes to the dead-letter topic",
		Detail:  "The delivery failed, so the message is being published to the dead-letter topic.",
		Remedy:  "Fix the cause, then republish the message from the dead-letter topic.",
	}
	logDeadHookFailed = logline.Error{
		Event:   "dead_hook_failed",
		Message: "Dead hook failed",
		Detail:  "The transaction was rolled back, so the message is not dead yet. It is retried with backoff until its handler or the hook succeeds.",
		Remedy:  "Fix the OnDead hook. To mark the message as dead without the hook, give up on it with the CLI or the console.",
	}
	logDeadHookCommittedAndFailed = logline.Error{
		Event:   "dead_hook_committed_then_failed",
		Message: "Dead hook committed and then failed",
		Detail:  "The message is dead and the hook is recorded, so the rest of the hook will never run for this message.",
		Remedy:  "Complete the remaining work manually, and remove the commit from the OnDead hook.",
	}
	logDeadSwallowed = logline.Error{
		Event:   "message_dead_error_swallowed",
		Message: "Failed message was acked and is dead",
		Detail:  "The handler failed, and a middleware acked the message, for example after publishing it to a dead-letter topic. The message is stored as a dead letter.",
		Remedy:  "Fix the cause, then replay the message.",
	}
	logDeadIgnored = logline.Error{
		Event:   "message_dead_ignored",
		Message: "cqrs ignored a failed message; it is dead",
		Detail:  "A cqrs processor has no handler for the name of a message that had failed before, as after the message's type is renamed. The message is stored as a dead letter, and the dead hook does not run.",
		Remedy:  "If the type was renamed, make the marshaler return the old name, then replay the message. If the handler does not need the message, discard it.",
	}
)
