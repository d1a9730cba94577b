// Package optional runs the SQL of features whose tables a database may lack. A service that has
// not applied migration 3, or that has no privileges on its tables, runs without those features.
package optional

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queryplan"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// retries limits how often a transaction is retried after a deadlock or a busy database.
const retries = 5

// A Feature runs the statements of one SQL file. Its methods return an error that matches
// [errors.ErrUnsupported] if the file cannot be loaded, or if a table or privilege is missing. They
// work again as soon as the database is fixed.
//
// A file may have a statement named "available" that reports whether its tables can be read. After
// such an error, the Feature runs that statement first, which keeps errors out of the server's log.
type Feature struct {
	work        *uow.UnitOfWork
	planner     *queryplan.Planner
	load        func() (dialect.Queries, error)
	unavailable atomic.Bool
}

// New returns the feature whose statements are in file. It does not query the database.
func New(work *uow.UnitOfWork, file string) *Feature {
	return &Feature{work: work, planner: queryplan.New(work), load: sync.OnceValues(func() (dialect.Queries, error) {
		if err := work.Validate(); err != nil {
			return nil, err
		}
		queries, err := work.Dialect().Load(file)
		switch {
		case err != nil: // a custom dialect can inherit the file, but override parts.sql
			return nil, unavailableError{fmt.Errorf("%w; copy %s and its parts from a built-in dialect", err, file)}
		case len(queries) == 0:
			return nil, unavailableError{fmt.Errorf("dialect %s has no file %s; copy it from a built-in dialect, together with migration 3", work.Dialect().Name, file)}
		}
		return queries, nil
	})}
}

// Do calls fn in a savepoint of the transaction that ctx carries, so a missing table does not abort
// that transaction. If ctx carries none, Do begins a transaction, and may call fn more than once.
// Table scans are disabled while fn runs; see package queryplan. A transaction of
// [queryplan.Planner.Share] needs no savepoint.
func (f *Feature) Do(ctx context.Context, fn func(ctx context.Context, tx Tx) error, opts ...uow.Option) error {
	queries, err := f.load()
	if err != nil {
		return err
	}
	run := func(ctx context.Context) error {
		conn, err := f.work.StoreConn(ctx)
		if err != nil {
			return err
		}
		tx := Tx{conn, queries, f.planner}
		if f.unavailable.Load() {
			if err := tx.Require(ctx); err != nil {
				return err
			}
		}
		return fn(ctx, tx)
	}
	switch {
	case f.planner.Sharing(ctx):
		return f.classify(run(ctx))
	case InTransaction(ctx, f.work):
		return f.classify(f.work.Do(ctx, f.planner.Borrowed(run))) // options do not apply to a savepoint
	}
	return f.classify(f.work.Do(ctx, f.planner.Own(run), append([]uow.Option{uow.Retry(retries)}, opts...)...))
}

// Require is like [Tx.Require], in a read-only transaction if ctx carries none.
func (f *Feature) Require(ctx context.Context) error {
	return f.Do(ctx, func(ctx context.Context, tx Tx) error { return tx.Require(ctx) }, uow.ReadOnly())
}

// Query runs a read-only statement and returns its rows, converted by scan.
func Query[T any](ctx context.Context, f *Feature, name string, args []any, scan func(uow.Rows) (T, error)) ([]T, error) {
	return query(ctx, f, !f.planner.HasSettings(), name, args, scan)
}

// Peek is like [Query], for a table that is always small. If ctx carries no transaction, it takes one
// round trip where the driver allows that.
func Peek[T any](ctx context.Context, f *Feature, name string, args []any, scan func(uow.Rows) (T, error)) ([]T, error) {
	return query(ctx, f, true, name, args, scan)
}

func query[T any](ctx context.Context, f *Feature, look bool, name string, args []any, scan func(uow.Rows) (T, error)) (all []T, err error) {
	queries, err := f.load()
	if err != nil {
		return nil, err
	}
	collect := func(rows uow.Rows) error {
		value, err := scan(rows)
		all = append(all, value)
		return err
	}
	if look && !InTransaction(ctx, f.work) && !f.unavailable.Load() {
		rows, err := f.work.Look(ctx, queries[name], args...)
		if err == nil {
			err = sqlrows.Each(rows, func(sqlrows.Scan) error { return collect(rows) })
		}
		if !errors.Is(err, errors.ErrUnsupported) && f.work.Class(err) != dialect.Retryable {
			return all, f.classify(err)
		}
	}
	err = f.Do(ctx, func(ctx context.Context, tx Tx) error {
		all = nil
		return tx.Each(ctx, name, args, collect)
	}, uow.ReadOnly())
	return all, err
}

const remedy = "run `watermill-inbox migrate up`, and grant this role the privileges that `watermill-inbox check` prints"

var errNoTables = unavailableError{errors.New("the tables of migration 3 are missing, or this role cannot read them; " + remedy)}

// classify converts the error for a missing table or privilege, and remembers the result.
func (f *Feature) classify(err error) error {
	switch {
	case err == nil:
		f.unavailable.Store(false)
	case errors.Is(err, errors.ErrUnsupported): // already converted
	case f.missing(err), Denied(err):
		f.unavailable.Store(true)
		return unavailableError{fmt.Errorf("a table or privilege is missing (%s); %s", err.Error(), remedy)}
	}
	return err
}

// missing reports whether err is about a missing table. The dialect's Classify function may not know
// the driver's errors, and an unrecognized error would stop all handlers and forwarders.
func (f *Feature) missing(err error) bool {
	for _, classify := range []func(error) dialect.Class{f.work.Class, dialect.Postgres.Classify, dialect.MySQL.Classify} {
		if classify(err) == dialect.Missing {
			return true
		}
	}
	return strings.Contains(err.Error(), "no such table") // SQLite's drivers have no common error type
}

// Denied reports whether the server refused a statement for lack of a privilege.
func Denied(err error) bool {
	const insufficientPrivilege, tableDenied, columnDenied = "42501", 1142, 1143
	if number := dialect.MySQLNumber(err); number != 0 {
		return number == tableDenied || number == columnDenied
	}
	var server interface{ SQLState() string }
	return errors.As(err, &server) && server.SQLState() == insufficientPrivilege
}

// unavailableError matches [errors.ErrUnsupported]. It hides the driver's error, which callers
// would otherwise take for a missing table that the whole service needs.
type unavailableError struct{ error }

func (unavailableError) Is(target error) bool { return target == errors.ErrUnsupported }
