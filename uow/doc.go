// Package uow implements the unit of work: a database transaction carried by a context. A handler,
// the inbox and the outbox share this transaction, so their writes commit atomically.
//
//	work := uow.New(uow.SQL(db), dialect.Postgres)
//	err := work.Do(ctx, func(ctx context.Context) error {
//		tx, err := uow.Tx[*sql.Tx](ctx)
//		…
//	})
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
