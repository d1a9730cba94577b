// Package ambient implements uow.Ambient, and the parts that pgxuow.Ambient shares with it.
//
// A [Router] chooses between the pool and a transaction for each call. A [Session] lets the calls of
// several goroutines and savepoints share that transaction's connection. [Open] builds a *sql.DB on both.
// In a dry run, every call runs on the pool, and an [Observer] logs what would differ.
//
// Start reading at route.go, and then session.go, scope.go and savepoint.go. The files sql_*.go are the
// database/sql driver, beginning with sql_db.go. These terms recur:
//
//   - The connection lock gives one call the exclusive use of a session's connection. It is no lock of the database.
//   - A session is rollback-only once it has recorded an error that keeps its transaction from committing.
//   - A rejection is the error for a call that would silently run outside its unit of work.
//   - A foreign write is one that a savepoint's rollback would undo, although it was not made through that savepoint.
package ambient
