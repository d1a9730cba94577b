package introspect

import (
	"database/sql"
	"database/sql/driver"
	"reflect"
	"sync"
	"sync/atomic"
)

// SQLite can call a function before each commit and after each rollback. database/sql has no interface for those hooks,
// and each driver declares them differently. See https://www.sqlite.org/c3ref/commit_hook.html

// InspectTx calls fn with the driver's connection of tx, and with the flag that database/sql sets when tx begins to
// commit or roll back. No statement runs on the connection during the call. InspectTx does not call fn if tx has ended.
//
// The flag is for code that runs inside a statement, where a method of tx could deadlock.
func InspectTx(tx *sql.Tx, fn func(conn any, ended *atomic.Bool)) (err error) {
	defer recoverAsUnreadable(&err, tx)

	r := newFieldReader(tx)
	connLock := fieldAs[sync.Locker](r, "dc")
	done := r.field("done")
	if r.err != nil {
		return r.err
	}
	ended := reflect.NewAt(done.Type(), done.Addr().UnsafePointer()).Interface().(*atomic.Bool)

	connLock.Lock()
	defer connLock.Unlock()

	if ended.Load() { // the connection may already serve another transaction
		return nil
	}

	conn := fieldAs[driver.Conn](r, "dc.ci")
	if r.err != nil {
		return r.err
	}

	fn(conn, ended)
	return nil
}

// WrapDriverTx replaces the driver's transaction in tx with the result of wrap. It may only be called by the callback
// of [InspectTx], which holds the necessary lock.
func WrapDriverTx(tx *sql.Tx, wrap func(driver.Tx) driver.Tx) (err error) {
	defer recoverAsUnreadable(&err, tx)

	r := newFieldReader(tx)
	field := r.field("txi")
	if r.err != nil {
		return r.err
	}

	driverTx := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*driver.Tx)
	*driverTx = wrap(*driverTx)
	return nil
}

// UnwrapConn returns a driver's connection without its wrappers, or nil if the driver is not recognized.
func UnwrapConn(conn any) any {
	_, inner := unwrapDriver[driver.Conn](conn)
	return inner
}

// SetSQLiteHooks registers the hooks on a driver's connection, and reports whether the driver supports that. If
// mayCommit returns false, SQLite rolls back instead of committing, and fails the statement.
//
// A connection has only one hook of each kind. With ncruces/go-sqlite3, the earlier hooks keep running. The other
// drivers do not reveal them, so they are replaced.
func SetSQLiteHooks(conn any, mayCommit func() bool, onRollback func()) (supported bool, err error) {
	defer recoverAsUnreadable(&err, conn)

	commitResult := func() int {
		if mayCommit() {
			return 0
		}
		return 1
	}

	switch driverDeclaring(TypeOf(conn)) {
	case modernc:
		return setHooks(conn, "RegisterCommitHook", func() int32 { return int32(commitResult()) }, "RegisterRollbackHook", onRollback), nil
	case mattn:
		return setHooks(conn, "RegisterCommitHook", commitResult, "RegisterRollbackHook", onRollback), nil
	case ncruces:
		return addNcrucesHooks(conn, mayCommit, onRollback)
	}

	return false, nil
}

// addNcrucesHooks registers hooks that also call the connection's earlier ones.
func addNcrucesHooks(conn any, mayCommit func() bool, onRollback func()) (supported bool, err error) {
	r := newFieldReader(conn)
	earlierCommit := fieldAs[func() bool](r, "commit")
	earlierRollback := fieldAs[func()](r, "rollback")
	if r.err != nil {
		return false, r.err
	}

	commit := func() bool { return mayCommit() && (earlierCommit == nil || earlierCommit()) }
	rollback := func() {
		onRollback()
		if earlierRollback != nil {
			earlierRollback()
		}
	}

	return setHooks(conn, "CommitHook", commit, "RollbackHook", rollback), nil
}

// setHooks passes each hook to the named method of conn. It reports false if a method is missing, as in old versions of
// a driver. It needs reflection, because modernc's methods take function types of its own package.
func setHooks(conn any, commitMethod string, commit any, rollbackMethod string, rollback func()) bool {
	setCommit := reflect.ValueOf(conn).MethodByName(commitMethod)
	setRollback := reflect.ValueOf(conn).MethodByName(rollbackMethod)
	if !setCommit.IsValid() || !setRollback.IsValid() {
		return false
	}

	setCommit.Call([]reflect.Value{reflect.ValueOf(commit)})
	setRollback.Call([]reflect.Value{reflect.ValueOf(rollback)})
	return true
}
