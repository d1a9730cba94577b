// Package outboxstore implements the transactional outbox. Messages are stored in the same
// transaction as the application's writes, and are published after that transaction commits.
//
//	err := work.Do(ctx, func(ctx context.Context) error {
//		// The application's database writes go here, in the same transaction.
//		placed := message.NewMessageWithContext(ctx, watermill.NewULID(), payload)
//		return outbox.Publisher().Publish("orders_placed", placed)
//	})
//
// [New] creates an outbox in a database. [NewMemory] creates an in-memory outbox for unit tests.
//
// [Store.Publisher] returns a message.Publisher that inserts each message in the unit of work (the
// transaction) carried by the message's context. [Store.Append] also inserts messages, and reports
// which of them were duplicates.
//
// A [Forwarder] publishes committed messages. It leases rows, passes them to the broker's publisher
// outside any transaction, and records the outcomes. Messages are published at least once, and
// messages with the same ordering key are published in order. The router runs a forwarder
// automatically. A program without a router creates one with [NewForwarder].
//
// A message that the broker rejects too often becomes dead (a dead letter). Operators manage dead
// messages with [Store.List], [Store.Requeue], [Store.Edit] and [Store.Discard]. [Store.Find]
// reports the state of a message, and [Store.Purge] deletes rows whose retention has expired.
package outboxstore
