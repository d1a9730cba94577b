// Package pipeline defines the order of the stages around a handler, for both router.Router and
// middleware.Chain. The packages in internal/stage import this package, so the callers supply those stages.
//
// Start with [Stages] in pipeline.go, which lists the stages. The other files have the stages and rules that
// only a pipeline needs:
//
//   - settle.go is the outer stage that acks or nacks. rerun.go decides whether it runs the message again.
//   - try.go is the stage that turns a panic or an unreadable message into an error.
//   - application.go has the stages around the application's middlewares and handler.
//   - blame.go decides whether a failure counts as an attempt. outages.go and poison.go provide facts for it.
//   - commit.go and uncommitted.go classify the errors between a handler's success and its commit.
//   - pause.go, reply.go, subscriber_tx.go and unpublishable.go each have the stages of one feature.
//   - validate.go checks the settings that router.Router and middleware.Chain share.
//
// Whether a failure counts as an attempt travels in the error, because a filter such as ShouldDeadLetter sees nothing
// else. So do a pause, a nack, a requested delay and the rollback of a joined transaction.
//
// Besides the leaders of shared transactions and batches, four stages can run the handler again. They are separate
// because a rerun must repeat some of the stages between them, and not others:
//   - ackOrNack, after a nack's backoff, a hidden interruption, or a failure that a nack would discard.
//   - pauseAndAttempts, after a pause, or a backoff that the message has spent unacked.
//   - Retry, after its backoff, or the rollback of a shared transaction.
//   - Transaction, after an outage, or a conflict between transactions.
package pipeline
