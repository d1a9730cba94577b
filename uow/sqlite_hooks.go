package uow

import (
	"database/sql"
	"database/sql/driver"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// The library cannot see the statements that the application runs on the result of [Tx]. This file uses SQLite's hooks
// to notice a rollback during such a statement, and to keep the later statements from committing separately.

// rollbackState records what has happened to one SQLite transaction.
type rollbackState struct {
	rolledBack atomic.Bool // SQLite has rolled the transaction back, although its *sql.Tx was still open
	wasIgnored atomic.Bool // the commit hook has rejected a write that followed the rollback

	// ended is the flag of the *sql.Tx, which is set before its own commit or rollback. The pointer is weak, because an
	// idle connection would otherwise retain the transaction, and the message that its context refers to.
	ended weak.Pointer[atomic.Bool]
}

// connHooks are the hooks of one SQLite connection. They have no effect outside the transactions of a unit of work.
type connHooks struct {
	latest atomic.Pointer[rollbackState]
}

// hooksByConn maps a weak pointer to a driver's connection to its *connHooks. The hooks are registered only once,
// because mattn/go-sqlite3 retains each registration until the connection is closed.
var hooksByConn sync.Map

// watchForRollback returns the state of tx, which the hooks of its connection keep up to date. It returns nil if the
// driver has no hooks.
func watchForRollback(tx *sql.Tx) (state *rollbackState) {
	// If database/sql or the driver has changed, the transaction is treated like one of a driver without hooks.
	_ = introspect.InspectTx(tx, func(conn any, ended *atomic.Bool) {
		hooks := hooksOf(introspect.UnwrapConn(conn))
		if hooks == nil {
			return
		}

		// Join can be called several times for one transaction.
		state = hooks.openTx()
		if state == nil {
			state = &rollbackState{ended: weak.Make(ended)}
			hooks.latest.Store(state)

			// If this fails, only the application's own call of Commit is unguarded.
			_ = introspect.WrapDriverTx(tx, func(inner driver.Tx) driver.Tx { return guardedTx{Tx: inner, state: state} })
		}
	})
	return state
}

// guardedTx rejects the application's own call of Commit after SQLite has rolled back. A later SAVEPOINT may have opened
// another transaction, which holds only a part of the writes. The commit hook cannot reject that call, because the
// *sql.Tx has ended by then, as it has when the connection's next user commits.
type guardedTx struct {
	driver.Tx
	state *rollbackState
}

func (t guardedTx) Commit() error {
	if !t.state.rolledBack.Load() {
		return t.Tx.Commit()
	}

	_ = t.Rollback() // fails if no other transaction was opened
	return sqliteRolledBackError{}
}

// hooksOf returns the hooks of a driver's connection, and registers them on first use. It returns nil if the driver has
// no hooks, or if conn is nil. The caller has exclusive use of conn.
func hooksOf(conn any) *connHooks {
	address := introspect.Address(conn)
	if address == nil {
		return nil
	}

	key := weak.Make(address)
	if known, ok := hooksByConn.Load(key); ok {
		return known.(*connHooks)
	}

	hooks := new(connHooks)
	if supported, _ := introspect.SetSQLiteHooks(conn, hooks.mayCommit, hooks.recordRollback); !supported {
		return nil
	}

	hooksByConn.Store(key, hooks)
	runtime.AddCleanup(address, hooksByConn.Delete, any(key))
	return hooks
}

// openTx returns the state of the connection's transaction, or nil unless a unit of work has one open.
func (h *connHooks) openTx() *rollbackState {
	state := h.latest.Load()
	if state == nil {
		return nil
	}

	if ended := state.ended.Value(); ended == nil || ended.Load() {
		return nil
	}
	return state
}

// recordRollback is the rollback hook. SQLite does not call it for a rollback to a savepoint.
func (h *connHooks) recordRollback() {
	if state := h.openTx(); state != nil {
		state.rolledBack.Store(true)
	}
}

// mayCommit is the commit hook.
func (h *connHooks) mayCommit() bool {
	state := h.openTx()
	if state == nil || !state.rolledBack.Load() {
		return true
	}

	state.wasIgnored.Store(true)
	return false
}
