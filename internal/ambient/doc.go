// Package ambient implements uow.Ambient, and the parts that pgxuow.Ambient shares with it.
//
// A [Router] chooses between the pool and a transaction for each call. A [Session] lets the calls of
// several goroutines and savepoints share that transaction's connection. [Open] builds a *sql.DB on both.
// In a dry run, every call runs on the pool, and an [Observer] logs what would differ.
package ambient
