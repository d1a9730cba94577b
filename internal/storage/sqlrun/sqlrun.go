// Package sqlrun runs the named statements of a dialect. It changes the planner settings, and
// decides when a read needs a transaction.
package sqlrun

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MaxTxRetries limits how often a transaction of the library is retried after a deadlock, a serialization
// failure or a busy database.
const MaxTxRetries = 5

// NoStatement is the name of a statement that does nothing, returns no rows and never fails.
// [Runner.FirstAvailable] returns it if a database needs no statement for a step, so that callers need no special case. Only
// EachWithoutTx and RowWithoutTx differ: they return [errors.ErrUnsupported] for it.
const NoStatement = ""

// Scan copies the columns of the current row into dest.
type Scan = sqlrows.Scan

// A Runner runs statements by name. It is safe for concurrent use.
type Runner struct {
	work    *uow.UnitOfWork
	sql     dialect.Queries
	err     error
	planner planner
}

// New returns a runner for the statements in files. It does not query the database. If work is invalid
// or a file cannot be loaded, every statement except [NoStatement] fails with [Runner.Err].
func New(work *uow.UnitOfWork, files ...string) *Runner {
	return NewLoader(work).Load(files...)
}

// Err returns the error that makes the runner unusable, or nil.
func (r *Runner) Err() error { return r.err }

// Work returns the unit of work that was passed to [New].
func (r *Runner) Work() *uow.UnitOfWork { return r.work }

// Text returns the SQL of a statement, or "" if the database needs none of that name.
func (r *Runner) Text(name string) string { return r.sql[name] }

// Has reports whether the dialect has all of the statements. Call it when a component is built.
func (r *Runner) Has(names ...string) bool {
	for _, name := range names {
		if r.sql[name] == "" {
			return false
		}
	}
	return true
}

// FirstAvailable returns the first of the statements that the dialect has, or [NoStatement]. Call it when a component
// is built.
//
// The statements of a file that failed to load count as missing, and running NoStatement does not report that failure.
// Only [Runner.Err] tells the two cases apart.
func (r *Runner) FirstAvailable(names ...string) string {
	for _, name := range names {
		if r.Has(name) {
			return name
		}
	}
	return NoStatement
}

// Exec runs a statement in the transaction of ctx, and returns the number of affected rows.
func (r *Runner) Exec(ctx context.Context, name string, args ...any) (int64, error) {
	if name == NoStatement {
		return 0, nil
	}

	text, err := r.lookUp(name)
	if err != nil {
		return 0, err
	}

	conn, err := r.conn(ctx)
	if err != nil {
		return 0, err
	}

	return conn.Exec(ctx, text, args...)
}

// Each runs a statement in the transaction of ctx, and calls fn for every row. fn must not run other
// statements.
func (r *Runner) Each(ctx context.Context, name string, args []any, fn func(Scan) error) error {
	if name == NoStatement {
		return nil
	}

	rows, err := r.query(ctx, name, args)
	if err != nil {
		return err
	}

	return sqlrows.Each(rows, fn)
}

// Run is like [Runner.Each], but discards the rows.
func (r *Runner) Run(ctx context.Context, name string, args ...any) error {
	return r.Each(ctx, name, args, func(Scan) error { return nil })
}

// RunOrDefer is like [Runner.Run] for the first statement of a transaction of the library. If the driver allows it,
// RunOrDefer only queues the statement, which saves a round trip. The statement is then sent together with the
// transaction's next one, whose call returns the error of either.
func (r *Runner) RunOrDefer(ctx context.Context, name string) error {
	if r.Defer(ctx, name) {
		return nil
	}

	return r.Run(ctx, name)
}

// Defer queues a statement as [Runner.RunOrDefer] does, and reports whether it could. It never runs the statement itself.
func (r *Runner) Defer(ctx context.Context, name string) bool {
	mayDefer := r.err == nil && r.Has(name)
	return mayDefer && backend.Of(r.work).DeferSetup(ctx, r.sql[name])
}

// Row runs a statement in the transaction of ctx, and scans its first row, if any, into dest.
func (r *Runner) Row(ctx context.Context, name string, args []any, dest ...any) (found bool, err error) {
	if name == NoStatement {
		return false, nil
	}

	rows, err := r.query(ctx, name, args)
	if err != nil {
		return false, err
	}

	return sqlrows.First(rows, dest...)
}

// query runs a statement in the transaction of ctx. name must not be [NoStatement].
func (r *Runner) query(ctx context.Context, name string, args []any) (uow.Rows, error) {
	text, err := r.lookUp(name)
	if err != nil {
		return nil, err
	}

	conn, err := r.conn(ctx)
	if err != nil {
		return nil, err
	}

	return conn.Query(ctx, text, args...)
}

// lookUp returns the SQL of a statement. It fails if the runner's files lack the statement, because PostgreSQL and
// SQLite would run an empty text without an error.
func (r *Runner) lookUp(name string) (string, error) {
	if r.err != nil {
		return "", r.err
	}

	text, isLoaded := r.sql[name]
	if !isLoaded {
		return "", fmt.Errorf("the statement %q is not in the component's SQL files", name)
	}
	return text, nil
}

// conn returns the connection of the transaction in ctx. It fails if there is none or the runner is unusable.
func (r *Runner) conn(ctx context.Context) (uow.Conn, error) {
	if r.err != nil {
		return nil, r.err
	}
	return backend.Of(r.work).StoreConn(ctx)
}

// InNewTx runs fn in a new transaction, even if ctx carries a transaction. Table scans are disabled in it.
// InNewTx may call fn more than once; see [MaxTxRetries].
func (r *Runner) InNewTx(ctx context.Context, fn func(context.Context) error, opts ...uow.Option) error {
	return r.InNewTxAllowingScans(ctx, r.WithoutScans(fn), opts...)
}

// InNewTxAllowingScans is like [Runner.InNewTx], but leaves table scans enabled, which saves the round trip for the
// planner settings. The statements of fn must not depend on those settings, unless fn applies them itself.
func (r *Runner) InNewTxAllowingScans(ctx context.Context, fn func(context.Context) error, opts ...uow.Option) error {
	if r.err != nil {
		return r.err
	}

	// OutsideTransaction hides any transaction in ctx, so Do begins a new one instead of a savepoint.
	return r.work.Do(txmark.OutsideTransaction(ctx), fn, append(opts, uow.Retry(MaxTxRetries))...)
}

// InReadTx is like [Runner.InNewTx], but the transaction is read-only.
func (r *Runner) InReadTx(ctx context.Context, fn func(context.Context) error) error {
	return r.InNewTx(ctx, fn, uow.ReadOnly())
}

// ExecInNewTx is like [Runner.Exec], in a new transaction.
func (r *Runner) ExecInNewTx(ctx context.Context, name string, args ...any) (n int64, err error) {
	err = r.inNewTxUnlessNoStatement(ctx, name, func(ctx context.Context) (err error) {
		n, err = r.Exec(ctx, name, args...)
		return err
	})
	return n, err
}

// RowInReadTx is like [Runner.Row], in a new read-only transaction.
func (r *Runner) RowInReadTx(ctx context.Context, name string, args []any, dest ...any) (found bool, err error) {
	err = r.inNewTxUnlessNoStatement(ctx, name, func(ctx context.Context) (err error) {
		found, err = r.Row(ctx, name, args, dest...)
		return err
	}, uow.ReadOnly())
	return found, err
}

// inNewTxUnlessNoStatement is like [Runner.InNewTx] for one statement. It begins no transaction for [NoStatement].
func (r *Runner) inNewTxUnlessNoStatement(
	ctx context.Context, name string, fn func(context.Context) error, opts ...uow.Option,
) error {
	if name == NoStatement {
		return nil
	}
	return r.InNewTx(ctx, fn, opts...)
}
