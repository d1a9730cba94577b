// Package uow implements the unit of work: a database transaction carried by a context. A handler,
// the inbox and the outbox share this transaction, so their writes commit atomically.
//
//	work := uow.New(uow.SQL(db), dialect.Postgres)
//	err := work.Do(ctx, func(ctx context.Context) error {
//		tx, err := uow.Tx[*sql.Tx](ctx)
//		…
//	})
//
// Most applications need only these names:
//   - [New] creates the unit of work on a pool from [SQL] or [SQLX].
//   - [Tx] returns the current transaction.
//   - [UnitOfWork.Do] begins a transaction outside a handler.
//   - [Ambient] lets existing repositories join the transaction.
//
// [UnitOfWork.Do] begins a transaction, calls the function with a context that carries it, and
// commits. It rolls back if the function returns an error, panics or calls runtime.Goexit, or if
// the context is canceled. Inside the function, [Tx] returns the driver's transaction. The router
// calls Do around each handler, so a handler needs only Tx.
//
// [Ambient] returns a *sql.DB that finds the transaction in each call's context. Existing repositories
// and ORMs then join the transaction, and their Commit no longer commits. A mutex or session lock around
// it therefore ends too early, and concurrent handlers can spend a balance twice. Use [DryRun] to find
// the calls that would behave differently, and see docs/repositories.md#what-changes.
//
// A nested Do runs in a savepoint. [UnitOfWork.Join] runs a function in a savepoint of a
// transaction that the caller owns.
//
// Use [AfterCommit] to run code after the commit. Use [Detach] to get a context for a goroutine or
// a call that must not join the transaction.
//
// A [UnitOfWork] value is safe for concurrent use. A transaction is not: use it only in the
// goroutine that runs the function passed to Do, or share it through Ambient.
//
// The rest of the API is for driver adapters ([Beginner]), for transports that deliver messages in
// a transaction ([Joiner]), and for the stores.
package uow

// Where to start reading:
//
//   - do.go has the life of a transaction, tx.go its state, and context.go the way a context carries it.
//   - savepoint.go, join.go and lend.go run code in a transaction that is already open. hooks.go runs code after it.
//   - driver.go declares what a driver adapter provides. sql*.go and prepared*.go are the adapter for database/sql.
//   - search_path.go (PostgreSQL) and steps.go (MySQL) adapt the statements of the stores.
//   - ambient*.go, session.go and lost_context.go connect transactions to package internal/db/ambient.
//   - check_*.go has the startup checks and warnings.
