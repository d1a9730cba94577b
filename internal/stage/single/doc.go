// Package single handles one message in one transaction, so that the handler's writes, its inbox row and its outgoing
// messages commit together. It imports none of the packages attempts, leased and batch.
//
// A successful delivery passes these stages, outermost first:
//
//   - [Seen], in inbox_lookup.go, skips a redelivered duplicate without a transaction.
//   - [UnitOfWork], in transactions.go, begins and commits, and repeats that after a conflict or an outage.
//   - [Inbox], in inbox.go, inserts the inbox row, or skips a duplicate.
//   - [Outbox], in outbox.go, inserts the messages that the handler returns.
//
// join.go runs the handler in a subscriber's transaction instead. result.go records in the delivery how a run has ended.
// abandoned.go, deadline.go, foreign.go and timeout.go each keep one kind of error from being misjudged.
//
// The other handler modes are built from [Transactions], [InboxRows] and the steps that this package exports.
//
// If a handler ends its transaction, the inbox row shows the outcome in a new transaction. If the handler commits and
// then returns an error, that row stays, so the message counts as processed, and gets a "reused-" dead letter. Deleting
// the row would let a retry repeat the committed writes.
package single
