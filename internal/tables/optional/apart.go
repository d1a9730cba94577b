package optional

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Apart returns the context for work that should use separate transactions. It keeps the
// transaction of ctx if a second one would wait for it: on SQLite, and on a pool of one connection.
func Apart(ctx context.Context, work *uow.UnitOfWork) context.Context {
	if !InTransaction(ctx, work) {
		return uow.Detach(ctx)
	}

	secondWouldWait := work.Dialect().Name == dialect.SQLite.Name || connpool.HoldsOnlyConnection(ctx)
	if secondWouldWait {
		return ctx
	}

	return uow.Detach(ctx)
}

// InTransaction reports whether ctx carries an open transaction of work.
func InTransaction(ctx context.Context, work *uow.UnitOfWork) bool {
	_, err := work.Conn(ctx)
	return err == nil
}
