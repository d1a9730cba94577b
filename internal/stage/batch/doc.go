// Package batch handles several messages in one transaction. Their deliveries wait in a queue, from which a leader takes
// them. After a rollback, a message gets a separate transaction from package single.
//
//   - [New], in batch.go and transaction.go, passes the messages to a batch handler in one call.
//   - [Shared], in the files shared*.go, calls an ordinary handler for each.
//   - queue.go and queue_rollback.go have the queue that both use.
package batch
