// Package inboxstore implements the inbox of an idempotent consumer. The inbox records which
// messages each consumer has processed, so that duplicates are skipped. It also stores accepted
// messages, delayed retries and dead letters.
//
// Create a store on a unit of work and pass it to the router:
//
//	inbox := inboxstore.New(work)
//
// [Store] keeps the inbox in the database of the unit of work. [Memory] keeps it in memory, for
// unit tests. [Disabled] turns deduplication off.
//
// # Deduplication
//
// [Store.TryBegin] inserts an inbox row for a delivery, or reports that the message is a duplicate.
// The row is written in the handler's transaction, so it commits or rolls back together with the
// handler's writes. The router and the middlewares call TryBegin for you.
//
// # Durable inbox
//
// [Store.Accept], [Webhook] and [NewPublisher] store messages so that they can be handled later. A
// [Subscriber] delivers these accepted messages.
//
// # Retries and dead letters
//
// The store counts the failed deliveries of each message. A failed message is either retried or
// marked as dead. Operators can list, replay, edit and discard dead messages; see [Store.ListDead]
// and [Store.ReplayDead]. [Store.Find] reports the state of one message, and [Store.Purge] deletes
// old rows.
package inboxstore
