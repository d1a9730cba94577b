// Package optional runs the SQL of features whose tables a database may lack. A service that has
// not applied a feature's migration, or that has no privileges on its tables, runs without that feature.
//
// New tables are required, so add no feature that uses this package.
package optional

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Feature runs the statements of one SQL file. Its methods return an error that matches [errors.ErrUnsupported] if
// the file cannot be loaded, or if a table or privilege is missing. They work again as soon as the database is fixed.
//
// A file may have a statement named "available" that reports whether its tables can be read. Once a table or privilege
// has been missing, each call runs "available" first, until a call succeeds. The statement returns false instead of
// failing, which keeps repeated errors out of the server's log.
type Feature struct {
	work        *uow.UnitOfWork
	file        string
	runner      func() *sqlrun.Runner // loads the file on the first call
	unavailable atomic.Bool           // a table or privilege was missing, and no call has succeeded since
}

// New returns the feature whose statements are in file. It does not query the database.
func New(work *uow.UnitOfWork, file string) *Feature {
	return &Feature{
		work:   work,
		file:   file,
		runner: sync.OnceValue(func() *sqlrun.Runner { return loadFile(work, file) }),
	}
}

// loadFile returns the runner for file. If the dialect cannot provide the file, the runner fails with an
// error that matches [errors.ErrUnsupported].
func loadFile(work *uow.UnitOfWork, file string) *sqlrun.Runner {
	db := sqlrun.New(work, file)
	if work.Validate() != nil {
		return db // db reports that error
	}

	// The file cannot be loaded if a custom dialect inherits it, but overrides parts.sql and omits the SQL fragments
	// ("parts") that the file includes.
	if err := db.Err(); err != nil {
		err = fmt.Errorf("%w; copy %s and its parts from a built-in dialect", err, file)
		return sqlrun.FailingRunner(unavailableError{error: err})
	}

	if db.Empty() {
		err := fmt.Errorf("dialect %s has no file %s; copy it from a built-in dialect", work.Dialect().Name, file)
		if migration, ok := migrationOfFile[file]; ok {
			err = fmt.Errorf("%w, together with %s", err, migration)
		}
		return sqlrun.FailingRunner(unavailableError{error: err})
	}

	return db
}

// Has is like [sqlrun.Runner.Has]. It does not query the database.
func (f *Feature) Has(names ...string) bool { return f.runner().Has(names...) }

// FirstAvailable is like [sqlrun.Runner.FirstAvailable]. It does not query the database.
func (f *Feature) FirstAvailable(names ...string) string { return f.runner().FirstAvailable(names...) }

// Do calls fn in a transaction in which table scans are disabled; see package sqlrun. The transaction depends on ctx:
//
//   - If ctx carries none, Do begins one with opts, and may call fn more than once.
//   - If ctx carries the transaction of [sqlrun.Runner.InSharedReadTx], fn runs directly in it. If a missing table aborts that
//     transaction, InSharedReadTx repeats its reads without one.
//   - If ctx carries any other, fn runs in a savepoint, so that a missing table does not abort that transaction.
//
// Do also records in f whether a table or privilege was missing; see [Feature.recordAvailability].
func (f *Feature) Do(ctx context.Context, fn func(ctx context.Context, tx Tx) error, opts ...uow.Option) error {
	db := f.runner()
	if err := db.Err(); err != nil {
		return err
	}

	run := func(ctx context.Context) error {
		tx := Tx{Runner: db, file: f.file}
		if f.unavailable.Load() {
			if err := tx.Require(ctx); err != nil {
				return err
			}
		}
		return fn(ctx, tx)
	}

	// The transaction of InSharedReadTx is the library's, and already has the planner settings that disable table
	// scans. Any other transaction in ctx may be the application's, so its settings are restored afterward.
	switch {
	case db.HasSharedReadTx(ctx):
		return f.recordAvailability(run(ctx))
	case sqlrun.InTransaction(ctx, f.work):
		return f.recordAvailability(f.work.Do(ctx, db.WithoutScansThenRestore(run))) // options do not apply to a savepoint
	}

	opts = append([]uow.Option{uow.Retry(sqlrun.MaxTxRetries)}, opts...)
	return f.recordAvailability(f.work.Do(sqlrun.JoinOrDetach(ctx, f.work), db.WithoutScans(run), opts...))
}

// Exec runs one statement with [Feature.Do].
func (f *Feature) Exec(ctx context.Context, name string, args []any, opts ...uow.Option) error {
	return f.Do(ctx, func(ctx context.Context, tx Tx) error {
		_, err := tx.Exec(ctx, name, args...)
		return err
	}, opts...)
}

// Require is like [Tx.Require], in a read-only transaction if ctx carries none.
//
// It lets a caller fail before it starts work that needs the feature's tables.
func (f *Feature) Require(ctx context.Context) error {
	return f.Do(ctx, func(ctx context.Context, tx Tx) error { return tx.Require(ctx) }, uow.ReadOnly())
}

// Query runs a read-only statement and returns its converted rows.
func Query[T any](
	ctx context.Context, f *Feature, name string, args []any, convert func(sqlrun.Scan) (T, error),
) ([]T, error) {
	const small = false
	return query(ctx, f, small, name, args, convert)
}

// QuerySmallTable is like [Query], for a table that is always small. If ctx carries no transaction, it takes one
// round trip where the driver allows that.
func QuerySmallTable[T any](
	ctx context.Context, f *Feature, name string, args []any, convert func(sqlrun.Scan) (T, error),
) ([]T, error) {
	const small = true
	return query(ctx, f, small, name, args, convert)
}

// query implements [Query] and [QuerySmallTable]. small is true if a scan of the whole table is acceptable. If query
// fails, it discards the rows that it has read.
func query[T any](
	ctx context.Context, f *Feature, small bool, name string, args []any, convert func(sqlrun.Scan) (T, error),
) (all []T, err error) {
	db := f.runner()
	if err := db.Err(); err != nil {
		return nil, err
	}

	collect := func(scan sqlrun.Scan) error {
		value, err := convert(scan)
		all = append(all, value)
		return err
	}

	readInTx := func() error {
		return f.Do(ctx, func(ctx context.Context, tx Tx) error {
			all = nil // an earlier attempt may have returned some rows
			return tx.Each(ctx, name, args, collect)
		}, uow.ReadOnly())
	}

	// Three cases need Do. A large table needs the planner settings, which only a transaction can change. A read in the
	// caller's transaction needs a savepoint. An unavailable feature must check its tables first.
	needsSettings := !small && db.HasPlannerSettings()
	if needsSettings || sqlrun.InTransaction(ctx, f.work) || f.unavailable.Load() {
		err = readInTx()
	} else {
		// Read in one round trip, without a transaction. If the driver cannot do that, or the error is retryable,
		// RetryInTx repeats the read in a transaction.
		err = db.EachWithoutTx(ctx, name, args, collect)
		err = db.RetryInTx(sqlrun.IfRetryable, err, readInTx)
		err = f.recordAvailability(err)
	}
	if err != nil {
		return nil, err
	}

	return all, nil
}

// Tx runs a feature's statements in the transaction of [Feature.Do].
type Tx struct {
	*sqlrun.Runner
	file string
}

// Require runs the statement "available", if the dialect has it, and fails if that reports false.
//
// A missing table normally makes a statement fail anyway. However, PostgreSQL's search_path can find a table of the
// same name that belongs to another inbox or outbox. The other statements would then succeed on the wrong table, so
// call Require where "available" checks the table's schema.
func (t Tx) Require(ctx context.Context) error {
	if !t.Has("available") {
		return nil
	}

	var available bool
	if _, err := t.Row(ctx, "available", nil, &available); err != nil {
		return err
	}
	if !available {
		return noTablesError(t.file)
	}

	return nil
}

const remedy = "run `watermill-inbox migrate up`, and grant this role the privileges that `watermill-inbox check` prints"

// noTablesError returns the error for a file whose statement "available" has reported false.
func noTablesError(file string) error {
	origin := cmp.Or(migrationOfFile[file], file)
	err := fmt.Errorf("the tables of %s are missing, or this role cannot read them; %s", origin, remedy)
	return unavailableError{error: err}
}

// recordAvailability converts the error for a missing table or privilege to one that matches [errors.ErrUnsupported],
// and returns any other error unchanged. It sets f.unavailable after such an error, so that the next call checks the
// tables first, and clears the flag after a success.
func (f *Feature) recordAvailability(err error) error {
	if err == nil {
		f.unavailable.Store(false)
		return nil
	}
	if errors.Is(err, errors.ErrUnsupported) { // callers already take this error for an unavailable feature
		return err
	}

	if isMissingTable(f.work, err) || dberror.IsPermissionDenied(err) {
		f.unavailable.Store(true)
		return unavailableError{error: fmt.Errorf("a table or privilege is missing (%s); %s", err.Error(), remedy)}
	}

	return err
}

// isMissingTable reports whether err is about a missing table. A custom dialect's Classify function may not know
// the driver's errors, so those of the built-in dialects are asked too. If the error went unrecognized, every read
// of the pauses would fail, which would stop all handlers and forwarders.
func isMissingTable(work *uow.UnitOfWork, err error) bool {
	classifiers := []func(error) dialect.Class{work.Class, dialect.Postgres.Classify, dialect.MySQL.Classify}
	for _, classify := range classifiers {
		if classify(err) == dialect.Missing {
			return true
		}
	}

	return strings.Contains(err.Error(), "no such table") // SQLite's drivers have no common error type
}

// IgnoreUnsupported returns nil if err reports that a [Feature] lacks its table, privileges or SQL file, and
// otherwise err. Callers use it where a missing table only means that there is nothing to read or delete.
func IgnoreUnsupported(err error) error {
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// unavailableError matches [errors.ErrUnsupported]. It hides the driver's error, which callers
// would otherwise take for a missing table that the whole service needs.
type unavailableError struct{ error }

func (unavailableError) Is(target error) bool { return target == errors.ErrUnsupported }
