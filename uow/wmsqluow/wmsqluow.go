// Package wmsqluow lets a handler join the transaction in which a watermill-sql/v3 subscriber reads
// its messages. See [Joiner]. For v4, use package wmsqlv4.
//
// It is a separate package so that only its users link watermill-sql.
//
// # Limits
//
// These limits apply to watermill-sql v3 and v4:
//
//   - If a handler has no Joiner, and a subscriber wrapper hides the transaction in another value, such as
//     a repository, a crash can lose the handler's writes. The router logs watermill_sql_wrapped. If the
//     wrapper hides both the context and the subscriber's name, that warning needs an Unwrap method on it.
//   - After a serialization failure, a deadlock, a lost connection, or a commit or rollback by the handler,
//     all messages that were fetched in the transaction are redelivered. The inbox skips those whose inbox
//     rows were committed.
//   - If a handler rolls back the transaction or leaves it unusable, its message backs off as after a nack,
//     and never becomes dead.
//   - If a handler sets a search_path or role that hides watermill-sql's tables, its message is redelivered
//     indefinitely. Run SET LOCAL search_path TO DEFAULT and SET LOCAL ROLE NONE before the handler returns.
//   - While a consumer is paused, watermill-sql keeps the connection of each held message. If that exhausts
//     the pool, the router notices the resume only at the subscriber's AckDeadline.
//
// A joined handler's dead hook can also block the subscription; see middleware.DeadHook.
package wmsqluow

import (
	"context"
	"database/sql"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Joiner returns the *sql.Tx in which a watermill-sql/v3 Subscriber delivers a message. Set it for
// that subscriber in router.SubscriberConfig or middleware.UnitOfWorkConfig. The unit of work must
// use the same database, through uow.SQL or uow.SQLX.
//
// The subscriber redelivers a nacked message in the same transaction. If that transaction becomes
// unusable, the library therefore rolls it back and acks the delivery. The subscriber then fails to
// write its offset and redelivers the message in a new transaction.
//
// Create the subscriber with a *sql.DB or *sqlx.DB. Its AckDeadline cannot be disabled, because v3
// rejects 0.
func Joiner(ctx context.Context) (uow.Joined, bool) {
	tx, ok := wmsql.TxFromContext(ctx)
	if !ok || tx == nil {
		return uow.Joined{Provide: provide}, false
	}
	return uow.Joined{Tx: tx, Abandon: tx.Rollback}, true
}

var _ uow.Joiner = Joiner

var txKey = delivery.KeyOf(func(ctx context.Context) { wmsql.TxFromContext(ctx) })

func provide(ctx context.Context) context.Context {
	if tx, err := uow.Tx[*sql.Tx](ctx); err == nil {
		return context.WithValue(ctx, txKey, tx)
	}
	return ctx
}
