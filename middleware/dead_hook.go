package middleware

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// DeadHook is a function that runs in the transaction that marks an inbox message as dead. Use it
// to compensate for the message, for example by publishing a refund through the outbox.
//
// "Dead" means that the library has stopped trying. A remote call may have succeeded, or another message
// may have done the work, so check the business state first. Not every dead message runs the hook;
// docs/behavior/dead-letters.md#when-the-hook-runs has the rule.
//
// ctx carries that transaction, also for leased and joined handlers. It has the values of the
// delivery's context, but not those that the application's middlewares add. It expires 30 seconds
// after the hook is first called. dead has copies of the payload and metadata that are stored.
//
// The hook's writes commit at most once per consumer and message ID, and per idempotency key, even
// if the message is redelivered or replayed and dies again. The record of the hook is kept for the
// retention of processed messages, and for as long as the message is dead or retrying. The function
// itself can be called more than once, so its effects must be in the transaction.
//
// Once the hook has committed, a message with the same ID or idempotency key is skipped for as long as
// the dead letter exists. A different payload with that ID becomes a separate dead letter. An
// operator's replay runs the message, and so does a resend after the dead letter is discarded or
// purged. The check costs a handler with a hook one query per transaction.
//
// docs/behavior/dead-letters.md#when-the-hook-commits-twice lists the cases in which the hook can
// commit twice. A joined handler's hook has a separate transaction, which can block the
// subscription; see docs/behavior/middlewares-and-wrappers.md#watermill-sql-transactions.
//
// If the hook fails, panics or times out, the transaction is rolled back and the message is not
// dead. The message is delivered again with backoff, until its handler or the hook succeeds.
//
// That backoff follows the schedule, but eventually reaches a limit of about 5 minutes. Meanwhile,
// the message is listed as retrying with the hook's error. Without a retry queue, it stays unacked
// and is nacked at the hold limit. A retry skips the handler if the message has no valid ID, or has
// exhausted its attempts under CountBeforeStart.
//
// A duplicate of a processed message does not become dead, so it runs no hook. The same applies to a
// delivery that has lost its lease. A message whose error says that it may already have been processed
// becomes dead without the hook, also in its replays.
//
// A message that a middleware rejects becomes dead without the hook if its idempotency key is
// processed, has run the hook, or is still to be provided by a middleware. A message whose ID starts
// with "reused-" may be a duplicate, so it never runs the hook.
//
// Do not commit or roll back the transaction. A rollback is a failure of the hook. After a commit,
// the message is dead and the hook is not retried, even if it returns an error.
//
// If a subscriber decorator or a middleware outside the chain acks a stored message, the inbox
// subscriber runs the hook. The hook then has 10 seconds and can take a spare connection. A failure
// is retried and logged like a nack.
//
// The hook's record is a processed message of the consumer "(dead hook)/NAME", so do not use that
// prefix. The stored success of a leased handler is such a record too. The console lists these
// records, but Find reports one only if you name its consumer.
type DeadHook func(ctx context.Context, dead inbox.Dead) error
