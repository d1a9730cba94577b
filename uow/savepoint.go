package uow

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// This file runs the callback of a nested Do or a Join in a savepoint. If the pool has an ambient database, several
// goroutines can share the transaction. It then has a session, which locks the connection for each statement and
// manages all savepoints. The calls of WithConnLock below take that lock; without a session, they only call their
// function.

// runInSavepoint calls fn between SAVEPOINT and RELEASE. If fn fails, it rolls back to the savepoint.
// That undoes fn's writes and leaves the transaction usable, even after a failed statement on
// PostgreSQL. If that rollback fails, the transaction can no longer commit.
func (t *tx) runInSavepoint(ctx context.Context, fn func(context.Context) error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}

	// Several handlers can use one transaction in turn. [txLoan.End] ends a handler's turn, possibly while a goroutine of
	// that handler is here. The savepoint must not include the next handler's writes, so the order matters. End sets
	// ended and then reads openSavepoints, whereas this function increments openSavepoints and then reads ended. Either
	// End sees the savepoint and fails, or this function sees ended and fails.
	//
	// The first savepoint of a joined transaction is that of Join itself. It is the outermost one, which contains every
	// call, and the session ends with it.
	outermost := t.openSavepoints.Add(1) == 1 && t.joined
	defer t.openSavepoints.Add(-1)

	if t.ended.Load() {
		return errUsedAfterEnd
	}

	inner, sp, err := t.beginSavepoint(ctx, outermost)
	if err != nil {
		return fmt.Errorf("uow: savepoint: %w", err)
	}

	returned := false
	defer func() {
		if !returned { // fn has panicked or called runtime.Goexit
			// There is no error to return. A failed rollback is recorded in t, and prevents the commit.
			_ = sp.rollBackAndRecord(ctx)
		}
	}()

	err = fn(inner)
	returned = true

	if err != nil {
		return sp.abort(ctx, t.markIfOwn(inner, err))
	}
	return sp.releaseOrAbort(ctx)
}

// savepoint is the savepoint of a nested Do or a Join.
type savepoint struct {
	t *tx

	// partialErrBefore is the value of t.partialStatementErr when the savepoint began, which a rollback restores.
	// partialStatementErr prevents the commit after a store's statement of several SQL steps has failed midway.
	partialErrBefore error

	// Hooks are callbacks that wait for the transaction's outcome. A rollback to the savepoint removes those that were
	// registered in it, and runs them as not committed.
	//
	// If the transaction has a session, sessionSavepoint does that and sends the statements. Otherwise the savepoint
	// does both itself, with its SQL name and with hooksBefore, the number of hooks when it began.
	sessionSavepoint *ambient.Savepoint
	name             string
	hooksBefore      int
}

// beginSavepoint sends SAVEPOINT, and returns the context for the callback that runs in it.
func (t *tx) beginSavepoint(ctx context.Context, outermost bool) (context.Context, savepoint, error) {
	sp := savepoint{t: t, partialErrBefore: t.loadPartialStatementErr()}
	if t.session() == nil {
		sp.name = ambient.SavepointName()
		sp.hooksBefore = t.hookCount()
		_, err := t.conn.Exec(ctx, "SAVEPOINT "+sp.name)
		return withInnermostTx(ctx, t), sp, err
	}

	scope, err := t.scope(ctx).Begin(ctx, ambient.SavepointOptions{Callback: true, Outermost: outermost})
	sp.sessionSavepoint = scope.Savepoint

	// The context names the savepoint, so that the session can tell the callback's statements from those of other
	// goroutines.
	inner := &carriedTx{tx: t, outer: carriedBy(ctx), savepoint: sp.sessionSavepoint}
	return inner.addTo(ctx), sp, err
}

// releaseOrAbort releases a savepoint whose callback has succeeded. It rolls back to the savepoint instead if a
// statement in it was only partly applied, if ctx is canceled, or if the release fails.
func (sp savepoint) releaseOrAbort(ctx context.Context) error {
	// The callback may have ignored the failure of a multi-step statement, which is then only partly applied.
	if err := sp.t.loadPartialStatementErr(); err != nil && err != sp.partialErrBefore { //nolint:errorlint // only a new failure counts
		return sp.abort(ctx, err)
	}
	if err := ctx.Err(); err != nil {
		return sp.abort(ctx, err)
	}

	if err := sp.release(ctx); err != nil {
		return sp.abort(ctx, fmt.Errorf("uow: release savepoint: %w", err))
	}
	return nil
}

// abort rolls back to the savepoint. It returns cause, together with any error of the rollback.
func (sp savepoint) abort(ctx context.Context, cause error) error {
	if err := sp.rollBackAndRecord(ctx); err != nil {
		return errors.Join(cause, err)
	}
	return cause
}

// release removes the savepoint, and keeps its writes in the enclosing transaction.
func (sp savepoint) release(ctx context.Context) error {
	if sp.sessionSavepoint != nil {
		return sp.sessionSavepoint.Release(ctx)
	}
	_, err := sp.t.conn.Exec(ctx, "RELEASE SAVEPOINT "+sp.name)
	return err
}

// rollBackAndRecord rolls back to the savepoint, even if ctx is canceled, and resets t.partialStatementErr to its
// earlier value. If the rollback fails, it sets t.brokenErr, which prevents the commit, and rolls back a joined
// transaction entirely.
func (sp savepoint) rollBackAndRecord(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	t := sp.t
	err := sp.sendRollback(ctx)

	// The rollback has succeeded, but has also undone a write that other code made meanwhile. The session has recorded
	// that and prevents the commit, so the transaction need not be marked as broken.
	if errors.Is(err, ambient.ErrForeignWrite) {
		return err
	}

	// SQLite has discarded the savepoint with the whole transaction. Only the text of that error is retained, because
	// the error itself means that the application has ignored a failure, which the callback may well be returning.
	if errors.Is(err, sqliteRolledBackError{}) {
		err = errors.New(err.Error())
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrRollbackOnly, err)
		t.session().WithConnLock(func() {
			t.brokenErr = err
			if t.joined {
				// The savepoint's writes could not be undone, so roll back the whole transaction before
				// its owner can commit them. The caller gets the first error, whether or not this succeeds.
				_ = t.conn.Rollback(ctx)
			}
		})

		return err
	}

	// The rollback has undone any statement that was partly applied in the savepoint.
	t.session().WithConnLock(func() { t.partialStatementErr = sp.partialErrBefore })
	return nil
}

// sendRollback sends the rollback, and then releases the savepoint. It removes the hooks that were registered in the
// savepoint, and runs them as not committed.
func (sp savepoint) sendRollback(ctx context.Context) error {
	if sp.sessionSavepoint != nil {
		return sp.sessionSavepoint.Rollback(ctx)
	}
	defer sp.t.runHooksFrom(sp.hooksBefore, notCommitted)

	if _, err := sp.t.conn.Exec(ctx, "ROLLBACK TO SAVEPOINT "+sp.name); err != nil {
		return err
	}

	// The savepoint survives its rollback, so rolled-back savepoints would otherwise accumulate.
	return sp.release(ctx)
}

// loadPartialStatementErr reads t.partialStatementErr with the session's lock held, because a store in another
// goroutine may be setting it.
func (t *tx) loadPartialStatementErr() (err error) {
	t.session().WithConnLock(func() { err = t.partialStatementErr })
	return err
}
