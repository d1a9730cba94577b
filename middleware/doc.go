// Package middleware provides Watermill middlewares for idempotent consumers and a transactional
// outbox. With them, a handler's database writes commit exactly once per message.
//
// Most services use package router, which installs these middlewares. They need only these names:
//
//   - Fail a message without retries: [Permanent].
//   - Choose the delay before a retry: [RetryIn]. Make the consumer's other messages wait too: [PauseFor].
//   - Commit the result of a leased handler's remote call: [OnComplete].
//   - Read the attempt number: [Attempt].
//   - Compensate for a dead message: set OnDead to a [DeadHook].
//   - Report the failed messages of a batch: [BatchError].
//   - Deduplicate CloudEvents: [CloudEventID].
//
// # On a plain Watermill router
//
// Start with [Chain], which returns the middlewares in the correct order:
//
//	if err := migrate.Up(ctx, db, dialect.Postgres); err != nil {
//		return err
//	}
//	work := uow.New(uow.SQL(db), dialect.Postgres)
//	chain, err := middleware.Chain(middleware.ChainConfig{
//		Inbox: inboxstore.New(work), InboxConfig: middleware.InboxConfig{Logger: logger},
//	})
//	if err != nil {
//		return err
//	}
//	watermillRouter.AddMiddleware(chain...)
//	watermillRouter.AddConsumerHandler("billing", "orders_placed", subscriber, func(msg *message.Message) error {
//		tx, err := uow.Tx[*sql.Tx](msg.Context()) // writes made directly on db are not rolled back
//		if err != nil {
//			return err
//		}
//		_, err = tx.ExecContext(msg.Context(), `INSERT INTO charges (order_id) VALUES ($1)`, string(msg.Payload))
//		return err
//	})
//	return watermillRouter.Run(ctx)
//
// Replayed messages need a second handler; see [Chain].
//
// # Individual middlewares
//
//   - [UnitOfWork] runs the handler in a transaction.
//   - [Inbox] skips messages that the consumer has already processed. [Seen] skips redelivered
//     duplicates without starting a transaction.
//   - [Outbox] inserts the messages that the handler returns into the outbox.
//   - [Retry] retries a failed handler in the process.
//   - [Attempts] counts failed deliveries, applies a backoff schedule and stores dead letters in
//     the inbox. [DeadLetter] publishes failed messages to a dead-letter topic instead.
//
// Each of the following replaces UnitOfWork, Inbox and Outbox:
//
//   - [Shared] handles several messages in one transaction, with an ordinary handler.
//   - [Batch] passes several messages to a batch handler in one call.
//   - [Leased] runs a handler outside any transaction, for example to call a remote service.
//
// [Chain] does not support these three. Use a separate router, and wrap the handler function. Add
// the other middlewares that you need in this order, outermost first: [Attempts], [DeadLetter],
// [Interrupted], [Retry], Watermill's Recoverer, and then your own.
//
// On such a router, msg.Ack takes effect before the commit, and an error reply of package requestreply
// does not roll back the handler's writes. The reply is published. So are the handler's other messages,
// except under Leased with [LeasedConfig.Outbox].
//
// Middlewares that are assembled without Chain ignore a pause of the consumer.
//
// The stores of packages inboxstore and outboxstore implement the store interfaces of this package.
// [InboxStore] and [Stager] can also be implemented by an application. A type satisfies the other
// interfaces only by embedding a store; see docs/behavior/middlewares-and-wrappers.md#store-wrappers.
package middleware

// This package declares what applications see, and chain.go assembles the stages for a plain router. The stages
// themselves are in internal/stage; start with package single there.
