// Package wmsqluow lets a handler join the transaction in which a watermill-sql/v3 subscriber reads
// its messages. See [Joiner]. For v4, use package wmsqlv4.
//
// It is a separate package so that only its users link watermill-sql.
//
// For the limits, which apply to watermill-sql v3 and v4, see docs/behavior/middlewares-and-wrappers.md#watermill-sql-transactions.
package wmsqluow

import (
	"context"
	"database/sql"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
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

	// The subscriber did not deliver this message. The library begins its own transaction, and passes that
	// transaction's context to withOwnTx.
	if !ok || tx == nil {
		return uow.Joined{Provide: withOwnTx}, false
	}
	return uow.Joined{Tx: tx, Abandon: tx.Rollback}, true
}

var _ uow.Joiner = Joiner

// txKey is the private context key under which watermill-sql stores its transaction. watermill-sql exports only the
// accessor, so ContextKeyOf calls TxFromContext with a context that records which key is read.
var txKey = delivery.ContextKeyOf(func(ctx context.Context) { wmsql.TxFromContext(ctx) })

// withOwnTx makes TxFromContext return the unit of work's transaction, for a message that the subscriber did not
// deliver.
//
// A replay from the inbox table is such a message. A handler that gets its transaction from TxFromContext would
// otherwise find none.
func withOwnTx(ctx context.Context) context.Context {
	if tx, err := uow.Tx[*sql.Tx](ctx); err == nil {
		return context.WithValue(ctx, txKey, tx)
	}
	return ctx
}
