package uow

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// DryRun logs the calls of a handler or Do callback that [Ambient] would change, each with a
// remedy. Every call runs on the pool, so its writes are not rolled back with the unit of work.
// On SQLite, every call fails.
//
// The option also applies to the outbox's publishers on the same pool. They log a message that lacks
// its handler's context, and commit it separately instead of failing.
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
