// Package watermillinbox is the root of a library for idempotent consumers and a transactional
// outbox for Watermill. It exports nothing.
//
// Most services use these packages:
//
//   - [github.com/watermill-inbox/watermill-inbox/router] runs handlers with deduplication, retries
//     and the outbox. Start here.
//   - [github.com/watermill-inbox/watermill-inbox/uow] manages transactions. A handler gets its
//     transaction from uow.Tx.
//   - [github.com/watermill-inbox/watermill-inbox/inboxstore] records processed messages, and
//     stores accepted, retrying and dead messages.
//   - [github.com/watermill-inbox/watermill-inbox/outboxstore] stores outgoing messages and
//     forwards them to the broker.
//   - [github.com/watermill-inbox/watermill-inbox/dialect] selects the database: PostgreSQL, MySQL,
//     MariaDB or SQLite.
//   - [github.com/watermill-inbox/watermill-inbox/migrate] creates and upgrades the tables.
//
// The others are optional:
//
//   - [github.com/watermill-inbox/watermill-inbox/middleware] marks errors as permanent, and
//     provides the pipeline for a plain Watermill router.
//   - [github.com/watermill-inbox/watermill-inbox/router/rabbitmq] is a RabbitMQ subscriber and
//     publisher with confirms and concurrency.
//   - [github.com/watermill-inbox/watermill-inbox/router/kafka] is a Kafka subscriber and publisher,
//     in a separate module.
//   - [github.com/watermill-inbox/watermill-inbox/router/jobs] sends, schedules and runs background
//     jobs with typed payloads.
//   - [github.com/watermill-inbox/watermill-inbox/router/throttle] limits a consumer's rate and
//     concurrency across replicas.
//   - [github.com/watermill-inbox/watermill-inbox/router/routertest] runs handlers in tests,
//     without a broker and without waiting.
//   - [github.com/watermill-inbox/watermill-inbox/testdb] gives a test a private SQLite database
//     for the stores, also under synctest.
//   - [github.com/watermill-inbox/watermill-inbox/console] is a web console for inspecting and
//     replaying messages.
//   - [github.com/watermill-inbox/watermill-inbox/inbox] defines the keys and errors that stores
//     and middlewares share.
//   - The packages under uow adapt pgx, MySQL and watermill-sql.
//   - The command cmd/watermill-inbox migrates, checks and operates the tables.
package watermillinbox
