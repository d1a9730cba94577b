// Package batch handles several messages in one transaction. Their deliveries wait in a queue, from which a leader takes
// them. After a rollback, a message gets a separate transaction from package single.
//
//   - [New], in batch.go and transaction.go, passes the messages to a batch handler in one call.
//   - [Shared], in the files shared*.go, calls an ordinary handler for each.
//   - queue.go and queue_rollback.go have the queue that both use.
//
// On PostgreSQL, a shared transaction inserts all inbox rows before the first handler runs. A handler that committed
// would mark unhandled messages as processed, so a cursor makes any commit fail until just before the leader's own. On
// other databases, each inbox row is inserted just before its message is handled.
//
// After a rollback, the pass of each message whose handler has run ends with an error, because a middleware may act on
// a success. The retry stage repeats the try without counting it, and the leader waits for the messages to return, so
// that they keep their order and their group. Watermill's CircuitBreaker, PoisonQueue and Retry would take that error
// for the message's own failure, so package router wraps them, and they see a success.
package batch
