package middleware

import (
	"database/sql"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// UnitOfWorkConfig configures [UnitOfWork].
type UnitOfWorkConfig struct {
	// Retries is how many times the handler is rerun in a new transaction after a serialization
	// failure, a deadlock or a busy database. After that, the error is returned as an ordinary
	// failure. A lock wait timeout on MySQL or MariaDB is retried at most twice. Only errors of the
	// handler's own transaction are retried in this way, not those of another database or connection.
	//
	// Defaults to 10.
	Retries int
	// WaitInitial and WaitMax are the initial and maximum backoff while the database is
	// unavailable. The backoff doubles after each retry, with ±50% jitter. They default to 1 second
	// and 5 seconds.
	WaitInitial, WaitMax time.Duration
	// SpareConnections is how many connections of the pool handler transactions leave free, as in
	// router.Config. Defaults to a tenth of the pool, and at least 1. A negative value disables the limit.
	// See docs/production.md#spare-connections.
	SpareConnections int
	// Closing is a channel that the caller closes at shutdown. Deliveries that are waiting, for
	// example for an unavailable database, then stop waiting and return an error. Canceling a
	// delivery's context has the same effect. Closing does not end the wait for a connection or for
	// the limit of SpareConnections.
	Closing <-chan struct{}
	// Joiner finds the transaction in which a subscriber, such as watermill-sql's, delivers a
	// message. The handler then runs in a savepoint of this joined transaction, and the subscriber
	// commits it. Use it together with the [Abandoned] middleware.
	//
	// If Joiner is nil, every delivery gets a new transaction, even if its context already carries
	// a transaction.
	Joiner uow.Joiner
	// Isolation is the isolation level of the handler's transactions. Defaults to the level of the
	// unit of work. A joined transaction keeps its subscriber's level, and a weaker level is logged.
	Isolation sql.IsolationLevel
	// Logger receives log lines about outages, transaction conflicts and timeouts. By default,
	// only errors and setup warnings are logged, with [log/slog].
	Logger watermill.LoggerAdapter
	// Consumer returns the consumer name for log lines and for the consumer's share of the pool. It has
	// the same default as [InboxConfig.Consumer]. In [Shared] and [Batch], it defaults to Inbox.Consumer.
	Consumer func(*message.Message) string
}

// UnitOfWork returns a middleware that runs the handler in a transaction of work. It commits if the
// handler succeeds. It rolls back if the handler fails or panics, or if the delivery's context is
// canceled. The message's context carries the transaction while the handler runs, and is restored
// afterward.
//
// While the database is unavailable or read-only, the middleware holds the delivery and retries
// with backoff. It returns [inbox.ErrInterrupted] if the delivery's context is canceled or
// [UnitOfWorkConfig.Closing] is closed during that wait.
//
// If another delivery of the same message is being handled, this delivery is held for the inbox
// store's LockWait and then fails with [inbox.ErrInFlight].
func UnitOfWork(work *uow.UnitOfWork, cfg UnitOfWorkConfig) message.HandlerMiddleware {
	return single.UnitOfWork(work, single.TxConfig(cfg))
}

// Abandoned is a middleware that acks a delivery after the subscriber's transaction, which the
// handler had joined, was rolled back. See [UnitOfWorkConfig.Joiner].
//
// The ack does not lose the message. The subscriber tries to record the ack in the rolled-back
// transaction, fails, and redelivers the message in a new transaction. After a nack, it would keep
// redelivering the message in the rolled-back transaction.
//
// Place it outside all other middlewares.
func Abandoned(next message.HandlerFunc) message.HandlerFunc {
	return single.AckAfterRollback(next)
}
