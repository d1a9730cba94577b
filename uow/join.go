package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
)

// Join calls fn in a savepoint of a transaction that the caller owns. If fn fails or panics, or ctx
// is canceled, Join rolls back to the savepoint. Join never commits; the caller does.
//
// native is a *sql.Tx or *sqlx.Tx, a pgx.Tx if the unit of work uses pgxuow, or a transport's
// [Joined]. An ORM's wrapper, such as a bun.Tx or GORM's PreparedStmtTX, causes [ErrWrongType].
// [Tx] returns the transaction as it was passed, so a *sql.Tx cannot be retrieved as a *sqlx.Tx.
//
// If the transaction is no longer usable, Join returns an [OpError] whose Op is "join". This
// happens if the transaction had already ended, if fn ended it, or if the rollback to the savepoint
// failed. In the last case, Join rolls back the whole transaction, so that the caller cannot commit
// partial work.
//
// The library cannot tell when the caller commits, so [AfterCommit] returns [ErrJoined], and the
// outbox forwarder finds new messages through a notification or poll.
//
// On PostgreSQL at Repeatable Read or Serializable, a write that conflicts with a row committed
// after the snapshot causes a serialization failure. Roll back and retry the whole transaction.
func (w *UnitOfWork) Join(ctx context.Context, native any, fn func(ctx context.Context) error) error {
	if err := w.Validate(); err != nil {
		return err
	}

	// A transport, such as watermill-sql, passes the transaction in which it has delivered a message.
	transport, ownedByTransport := native.(Joined)
	if ownedByTransport {
		native = transport.Tx
	}

	conn, err := w.beginner.Adopt(native)
	if err != nil {
		return err
	}

	t := &tx{work: w, conn: conn, joined: true, ownedByTransport: ownedByTransport}

	// A transport can deliver several messages in one transaction, and an earlier handler may have changed
	// search_path. loadForTransportTx returns the schemas of the library's tables as they were recorded for the first
	// message. The stores' connection qualifies the table names with those schemas.
	if location := w.tables.loadForTransportTx(conn.Native()); ownedByTransport && location != nil {
		t.storeConn = &qualifyingConn{Conn: conn, location: location, tables: w.tables}
	}

	// The transaction stays open for its owner, but fn's context must not reach it after Join returns.
	defer t.ended.Store(true)

	// With an ambient database, several goroutines can use the transaction. A session runs their statements one at a
	// time.
	if w.hasAmbient() {
		t.ensureSession()
	}

	// The stages pass a [connpool.Request] as ctx if fn runs a handler. t retains the request, which identifies the
	// handler in warnings. The pool's gate limits and observes the transactions of handlers.
	if request, ok := ctx.(*connpool.Request); ok {
		t.handlerRequest = request

		// The transaction already has its connection, so a negative Spare exempts it from the pool's limit, and
		// Acquire cannot fail. The gate only watches it for a stall.
		request.Spare = -1
		_ = w.gate.Acquire(request)
		defer request.Release()
		request.RecordBegin()
	}

	callbackRan := false
	var callbackErr error
	err = t.runInSavepoint(withInnermostTx(ctx, t), func(ctx context.Context) error {
		callbackRan = true
		callbackErr = t.runCallback(ctx, fn)
		return callbackErr
	})

	// If the session has recorded a failed statement or a conflict, add that to the error, because fn may have ignored
	// it. Without a session, both calls return err unchanged.
	err = t.session().Explain(err)
	err = t.session().WithConflict(err)
	err = t.concludeJoin(ctx, err, callbackRan, callbackErr)
	return withContextError(ctx, err)
}

// concludeJoin returns the result of Join. err is the result of its savepoint, and callbackErr that of the callback
// alone. It returns an OpError if the transaction is no longer usable, so that the owner can tell that from a failure
// of the callback. After a success, it runs the transaction's hooks.
func (t *tx) concludeJoin(ctx context.Context, err error, callbackRan bool, callbackErr error) error {
	// The rollback to the savepoint found that the callback had ended the transaction.
	if errors.Is(t.brokenErr, ErrEnded) {
		if err := t.resolveEndedByCallback(ctx, callbackErr); err != nil {
			return &OpError{Op: "join", Err: err, Work: t.work}
		}
		return nil
	}

	// The rollback to the savepoint failed for another reason.
	if t.brokenErr != nil {
		return &OpError{Op: "join", Err: err, Work: t.work}
	}

	if err != nil {
		// If the callback never ran and ctx is not canceled, the SAVEPOINT statement itself has failed.
		savepointFailed := !callbackRan && ctx.Err() == nil
		if savepointFailed {
			return &OpError{Op: "join", Err: err, Work: t.work}
		}
		return err
	}

	// Run all hooks, from index 0. AfterCommit fails in a joined transaction, so only a dry run has hooks here.
	t.runHooksFrom(0, wasCommitted)
	return nil
}
