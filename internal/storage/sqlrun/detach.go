package sqlrun

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DetachIfPossible returns a context without the transaction of ctx, so that the caller's statements run in separate
// transactions and cannot abort that one.
//
// It returns ctx unchanged if a second transaction would wait for the first, which cannot end until the caller returns.
// That is the case on SQLite, which has a single writer, and on a pool of one connection.
func DetachIfPossible(ctx context.Context, work *uow.UnitOfWork) context.Context {
	// No transaction of work is open, so there is nothing to wait for. ctx can still carry a transaction that has ended
	// or that belongs to another unit of work, and Detach removes that one.
	if !InTransaction(ctx, work) {
		return uow.Detach(ctx)
	}

	secondWouldWait := work.Dialect().Name == dialect.SQLite.Name || connpool.HoldsOnlyConnection(ctx)
	if secondWouldWait {
		return ctx
	}

	return uow.Detach(ctx)
}

// JoinOrDetach returns the context for a call of work.Do that uses the caller's transaction if there is one, and
// otherwise begins a separate transaction on purpose. Do would reject a handler's call without that mark.
func JoinOrDetach(ctx context.Context, work *uow.UnitOfWork) context.Context {
	if _, err := work.Conn(ctx); errors.Is(err, uow.ErrNoTransaction) {
		return uow.Detach(ctx)
	}
	return ctx
}

// InTransaction reports whether ctx carries an open transaction of work.
func InTransaction(ctx context.Context, work *uow.UnitOfWork) bool {
	_, err := work.Conn(ctx)
	return err == nil
}
