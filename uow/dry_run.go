package uow

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// DryRun shows what [Ambient] would change. Every call runs on the pool, so its writes are not rolled back
// with the unit of work. These calls of a handler or Do callback are logged once for each path of calls,
// with a remedy:
//
//   - a call without the context
//   - a Commit, a transaction without a Commit, or another isolation level
//   - on PostgreSQL, a failed statement in a unit of work that then succeeds
//   - a call on a *sql.Conn, a canceled statement, or a statement that would be refused
//
// A dry run cannot see every difference; see docs/repositories.md.
//
// On SQLite, every call fails, because a write would wait for the lock of its own handler.
func DryRun() AmbientOption { return func(o *ambient.Options) { o.DryRun = true } }

var errDryRunOnSQLite = errors.New("uow: DryRun does not work on SQLite, because a write on the pool would wait for the lock of its own handler; " +
	"remove the option, and run your tests on the ambient database")

// observed returns the part of t that a dry run uses.
func (t *tx) observed() ambient.Unit {
	unit := ambient.Unit{
		Level: t.level, MySQL: t.work.dialect.Stepwise(), Transfers: &t.transfers,
		Conflicts:    sessionTx{t}.Conflicts,
		AfterSuccess: func(fn func()) { t.addHook(commitHook(fn)) },
	}
	if t.request != nil {
		unit.Reporter = t.request.Reporter
	}
	return unit
}
