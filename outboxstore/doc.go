// Package outboxstore implements the transactional outbox. Messages are stored in the same
// transaction as the application's writes, and are published after that transaction commits.
//
//	work := uow.New(uow.SQLX(db), dialect.Postgres)
//	outbox := outboxstore.New(work)
//	err := work.Do(ctx, func(ctx context.Context) error {
//		// The application's writes go here.
//		placed := message.NewMessageWithContext(ctx, "order-1", []byte(`{"cents":100}`))
//		return outbox.Publisher().Publish("orders_placed", placed)
//	})
//	if err != nil {
//		log.Fatal(err)
//	}
//
//	// The router runs a forwarder automatically. Without a router, create one.
//	forwarder, err := outboxstore.NewForwarder(outbox, brokerPublisher, outboxstore.ForwarderConfig{})
//	if err != nil {
//		log.Fatal(err)
//	}
//	if _, err := forwarder.RunOnce(ctx); err != nil { // Run publishes until ctx is canceled
//		log.Fatal(err)
//	}
//
// Most applications need only these names:
//   - [New] creates the [Store] that the router needs.
//   - [Store.Publisher] publishes in the current transaction.
//   - [SetOrderingKey] and [SetDueAt] order and schedule a message.
//
// [Store] keeps the outbox in the database of the unit of work; package migrate creates its tables.
// Package testdb gives a test such a database.
//
// # Adding messages
//
//   - Insert messages in the transaction that their context carries: [Store.Publisher].
//   - Insert messages in the transaction of a context that you pass: [Store.Stage].
//   - Insert messages and learn which were duplicates: [Store.Append], [Store.AppendTx],
//     [Store.AppendOwn].
//   - Order, deduplicate or schedule a message: [SetOrderingKey], [SetIdempotencyKey], [SetDueAt],
//     [Envelope].
//   - Change a pending message: [Store.Cancel], [Store.Reschedule].
//
// # Publishing
//
// A [Forwarder] leases committed rows, passes them to the broker's publisher outside any
// transaction, and records the outcomes. Messages are published at least once, and messages with
// the same ordering key are published in order.
//   - Run a forwarder without package router: [NewForwarder], [ForwarderConfig].
//   - Publish topics to different brokers: [OnlyTopics], [ExceptTopics].
//   - Choose how a publish error is retried: [Rejected], [Busy], [Unavailable], [Classifier].
//
// # Operating the outbox
//
// A message that the broker rejects too often becomes dead (a dead letter).
//   - Look up a message and its errors: [Store.Find], [Store.Read], [Store.Attempts].
//   - List messages and failures: [Store.List], [Store.FailureGroups].
//   - Manage dead messages: [Store.Requeue], [Store.Edit], [Store.Discard].
//   - Skip a backoff, or publish a message again: [Store.RetryNow], [Store.Republish].
//   - Pause a topic: [Store.Pause], [Store.Resume], [Store.Pauses].
//   - Erase the data of a message or a tenant: [Store.Erase].
//   - Delete old rows: [Store.Purge].
//   - Monitor the outbox: [Store.Check], [Store.Stats], [Store.Observe].
//
// # Publishing without a forwarder
//
// [Store.Claim] leases due rows. [Store.Complete] marks them as published, and [Store.Release] makes them due again.
package outboxstore

// Where to start reading
//
// store.go connects the components of the store. Each component's files start with its name:
//
//   - dedup appends messages. Applications reach it through publisher.go.
//   - queue has the public methods for claims and leases. Package internal/queue/sqlqueue implements them.
//   - ordering tells that queue about new rows.
//   - retention purges rows.
//   - operator lists, finds and changes messages without a lease.
//
// The envelope files validate and encode a message.
//
// The forwarder runs the engine of package internal/queue. Start at forwarder_session.go, which gives that engine the
// outbox as its source and the broker as its destination.
//
// The inbox appends its accepted messages with this package's code; see dedup_inbox.go.
