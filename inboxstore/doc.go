// Package inboxstore implements the inbox of an idempotent consumer. The inbox records which
// messages each consumer has processed, so that duplicates are skipped. It also stores accepted
// messages, delayed retries and dead letters.
//
// Most applications need only these names:
//   - [New] creates the [Store] that the router needs.
//   - [Webhook] and [Store.AcceptOwn] store a message for later handling.
//   - [Store.Find] and [Store.ReplayDead] inspect and replay messages.
//
// Create a store on a unit of work and pass it to the router, which then deduplicates deliveries.
// Call the store directly to accept, inspect or change messages:
//
//	store := inboxstore.New(work)
//	_, err := store.AcceptOwn(ctx, inboxstore.Envelope{
//		Consumer: "billing",
//		Envelope: outboxstore.Envelope{Message: message.NewMessage("order-1", []byte(`{"cents":100}`))},
//	})
//	if err != nil {
//		log.Fatal(err)
//	}
//	found, err := store.Find(ctx, inboxstore.Lookup{MessageID: "order-1"})
//	if err != nil {
//		log.Fatal(err)
//	}
//	fmt.Println(found[0].Consumer, found[0].State) // billing accepted
//
// [Store] keeps the inbox in the database of the unit of work; package migrate creates its tables.
// Package testdb gives a test such a database. [Disabled] turns deduplication off.
//
// # Durable inbox
//
// An accepted message is stored now and handled later.
//   - Accept messages: [Store.Accept], [Store.AcceptTx], [Store.AcceptOwn].
//   - Accept HTTP requests or published messages: [Webhook], [NewPublisher].
//   - Change a pending message: [Store.Cancel], [Store.Reschedule].
//   - Deliver stored messages without package router: [NewSubscriber].
//
// # Operating the inbox
//
// The store counts the failed deliveries of each message. A failed message is either retried or
// marked as dead.
//   - Look up a message and its errors: [Store.Find], [Store.Attempts].
//   - List failures: [Store.Failing], [Store.FailureGroups].
//   - Manage delayed retries: [Store.ListWaiting], [Store.ReadWaiting], [Store.RetryNow], [Store.GiveUp].
//   - Manage dead messages: [Store.ListDead], [Store.ReadDead], [Store.ReplayDead], [Store.EditDead],
//     [Store.DiscardDead].
//   - Pause a consumer: [Store.Pause], [Store.Resume], [Store.Pauses].
//   - Erase the data of a message or a tenant: [Store.Erase].
//   - Handle processed messages again, to rebuild a projection: [Store.ForgetProcessed].
//   - Delete old rows: [Store.Purge].
//   - Monitor the inbox: [Store.Check], [Store.Stored], [Store.Backlog], [Store.Observe].
//
// # Deduplication
//
// The router and the middlewares call [Store.TryBegin], [Store.Complete] and [Store.Abandon] for you.
// TryBegin inserts an inbox row for a delivery, or reports that the message is a duplicate. The row
// is written in the handler's transaction, so it commits or rolls back together with the handler's
// writes.
package inboxstore
