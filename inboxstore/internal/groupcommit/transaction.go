package groupcommit

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs the transaction of a group, and judges its result.

// Database holds what the writers of one store share.
type Database struct {
	sql *sqlrun.Runner

	// These statements keep a group from waiting for a lock. A database has at most one of them, and the other is
	// [sqlrun.NoStatement]. SQLite has no row locks.
	limitLockWait, lockWithoutWaiting string
}

// NewDatabase returns a [Database] that loads its statements from files.
func NewDatabase(files *sqlrun.Loader) *Database {
	db := files.Load("inbox_groupcommit.sql")
	return &Database{
		sql:                db,
		limitLockWait:      db.FirstAvailable("limit_group_lock_wait"),
		lockWithoutWaiting: db.FirstAvailable("lock_group_rows"),
	}
}

// bypassesPool reports whether a transaction of ctx may use a connection outside the full pool, as the check of a lease
// may. A group cannot.
func (d *Database) bypassesPool(ctx context.Context) bool {
	_, limited := backend.Of(d.sql.Work()).Gate().LeaseWait(ctx)
	return limited
}

// readCommitted is the level of all writes, which need only row locks. At Serializable, those of different messages would
// abort each other.
var readCommitted = uow.At(sql.LevelReadCommitted)

// commitAlone commits a group of one, with the context of its caller.
func (w *Writer[T]) commitAlone(ctx context.Context, write T) error {
	writes := []T{write}
	if w.kind.AllowsScans {
		unescaped := func(ctx context.Context) error { return w.kind.Write(ctx, writes, inboxtx.Unescaped) }
		return w.db.sql.InNewTxAllowingScans(ctx, unescaped, readCommitted)
	}

	escaped := func(ctx context.Context, escape inboxtx.Escape) error { return w.kind.Write(ctx, writes, escape) }
	return inboxtx.WriteSeparately(ctx, w.db.sql, escaped, readCommitted)
}

// commitShared commits the writes of several callers, and sets g.end and g.err.
func (w *Writer[T]) commitShared(g *group[T]) {
	isWritten := false

	// A hook of the driver can panic or call runtime.Goexit. When a write is repeated alone, that reaches its caller.
	returned := false
	defer func() {
		if returned {
			return
		}
		if p := recover(); isWritten {
			g.end = endedWithResult
			g.err = w.db.lostCommit(fmt.Sprint("the commit did not return: ", p))
		}
	}()

	err := w.db.sql.InNewTxAllowingScans(g.ctx, func(ctx context.Context) error {
		isWritten = false
		if err := w.avoidLockWaits(ctx, g.writes); err != nil {
			return err
		}

		// A text that needs escaping fails the group, and is escaped when its write is repeated alone.
		err := w.kind.Write(ctx, g.writes, inboxtx.Unescaped)
		isWritten = err == nil
		return err
	}, readCommitted)
	returned = true

	if err != nil && !w.db.mayHaveCommitted(err) {
		g.end = endedWithRollback
		return
	}

	// If one caller's cancellation has interrupted the commit, the others must not take it for their own.
	if err != nil && g.ctx.Err() != nil {
		err = w.db.lostCommit(err.Error())
	}

	g.end = endedWithResult
	g.err = err
}

// lostCommit returns the error of a commit whose connection was lost for the given reason.
func (d *Database) lostCommit(reason string) error {
	return &uow.OpError{Op: "commit", Err: fmt.Errorf("%w: %s", net.ErrClosed, reason), Work: d.sql.Work()}
}

// avoidLockWaits makes the transaction of ctx fail soon if another one has locked a row of the writes. It also
// disables table scans.
func (w *Writer[T]) avoidLockWaits(ctx context.Context, writes []T) error {
	if w.db.lockWithoutWaiting == sqlrun.NoStatement {
		return w.db.sql.RunOrDefer(ctx, w.db.limitLockWait)
	}

	messages := make([]Message, len(writes))
	for i, write := range writes {
		messages[i] = w.kind.Message(write)
	}
	return w.db.sql.Run(ctx, w.db.lockWithoutWaiting, sqlrun.JSON(messages))
}

// mayHaveCommitted reports whether a transaction that has failed with err may have committed nevertheless.
func (d *Database) mayHaveCommitted(err error) bool {
	op, ok := errors.AsType[*uow.OpError](err)
	if !ok || op.Op != "commit" {
		return false
	}

	// A server that rejects a commit has rolled it back, unless its error is about the session or the server itself.
	code := introspect.CodeOf(op.Err)
	isFromServer := code.SQLState != "" || code.MySQL != 0 || code.SQLite != 0
	isOutage := dialect.Connection(op.Err) || d.sql.Work().Dialect().Classify(op.Err) == dialect.Infrastructure
	return !isFromServer || isOutage
}
