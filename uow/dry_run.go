package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// DryRun logs the calls of a handler or Do callback that [Ambient] would change, each with a
// remedy. Every call runs on the pool, so its writes are not rolled back with the unit of work.
// On SQLite, every call fails.
//
// The option also applies to the outbox and to the inbox's publisher on the same pool. A message that is published or
// returned commits separately, like the writes, if its handler or callback has already written to this database and has
// not used its transaction. That does not apply to a dead hook. A published message that lacks its handler's
// context is logged, and commits separately instead of failing.
//
// A dry run cannot see every difference. See docs/repositories.md#dry-run.
func DryRun() AmbientOption { return func(o *ambient.Options) { o.DryRun = true } }

var errDryRunOnSQLite = errors.New("uow: DryRun does not work on SQLite, because a write on the pool would wait for the lock of its own handler; " +
	"remove the option, and run your tests on the ambient database")

// dryRunUnit describes t to a dry run, which logs how each call on the pool would differ in t. The description has the
// count of pgx batches and copies in progress (Transfers), and a way to run a function after t has succeeded. For a
// handler's transaction, it also has the Reporter, which logs through the router.
func (t *tx) dryRunUnit() ambient.DryRunUnit {
	unit := ambient.DryRunUnit{
		Level:     t.level,
		MySQL:     isMySQL(t.work.dialect),
		Transfers: &t.openTransfers,
		Conflicts: sessionTx{t}.Conflicts,

		// Unlike AfterCommit, appendHook also works in a joined transaction, where Join runs the hooks after a success.
		AfterSuccess: func(fn func()) { t.appendHook(commitHook(fn)) },
	}

	if t.handlerRequest != nil {
		unit.Reporter = t.handlerRequest.Reporter
	}

	return unit
}

// inDryRun reports whether the pool has an ambient database with [DryRun].
func (w *UnitOfWork) inDryRun() bool { return w.gate != nil && w.gate.DryRun.Load() }

// usedOnlyDryRun reports whether the application has written to the database of a dry run during t, and has not used t.
func (t *tx) usedOnlyDryRun() bool {
	ownedByApplication := t.joined && !t.ownedByTransport
	if ownedByApplication || t.usedByApplication.Load() {
		return false
	}

	// The watch finds the calls that lacked the context of t.
	return t.usedDryRun.Load() || t.watch.UsedDryRun()
}

// dryRunConn is the result of [UnitOfWork.Conn] during a dry run. It records a use of the transaction only when
// a statement runs, because the stores also call Conn to find out whether there is a transaction.
type dryRunConn struct {
	Conn
	t *tx
}

func (c dryRunConn) Native() any {
	c.t.usedByApplication.Store(true)
	return c.Conn.Native()
}

func (c dryRunConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.t.usedByApplication.Store(true)
	return c.Conn.Exec(ctx, query, args...)
}

func (c dryRunConn) Query(ctx context.Context, query string, args ...any) (Rows, error) {
	c.t.usedByApplication.Store(true)
	return c.Conn.Query(ctx, query, args...)
}
