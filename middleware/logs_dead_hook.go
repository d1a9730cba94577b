package middleware

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var (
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
		Detail:  "The handler of a stored message failed, and a middleware acked the message, for example after publishing it to a dead-letter topic. The message is stored as a dead letter.",
		Remedy:  "Fix the cause, then replay the message.",
	}
	logDeadHookSkipped = logline.Risk{
		Event:   "chain_dead_hook_skipped",
		Message: "WARNING: OnDead may not run in this chain",
		Detail:  "The hook runs only when a store of package inboxstore marks a message as dead.",
	}
)
