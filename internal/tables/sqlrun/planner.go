package sqlrun

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// IndexedSuffix ends the name of a statement that replaces another once the indexes of migration 5
// exist. Both statements have the same arguments and results.
const IndexedSuffix = "_indexed"

// recheck is how long the presence of the indexes, and the finding that tables are large, are cached.
const recheck = 10 * time.Second

// planner keeps the cost of statements independent of the database's statistics.
//
// A database that believes a table to be small reads all of it, and PostgreSQL keeps that plan while
// the table grows. The library therefore disables such plans for its own statements. Statements that
// run for every message in a handler's transaction cannot afford that round trip; see
// dialect/postgres/planner.sql. A dialect without that file changes nothing and reports no indexes.
type planner struct {
	sql dialect.Queries

	mu      sync.Mutex
	indexed bool
	until   time.Time

	largeUntil sync.Map // statement of WhileSmall to time.Time
}

// HasSettings reports whether the dialect changes planner settings, which requires a transaction.
func (r *Runner) HasSettings() bool { return r.planner.sql["use_indexes"] != "" }

// UseIndexes disables table scans in the transaction of ctx. Call restore before the application's
// statements run in that transaction.
func (r *Runner) UseIndexes(ctx context.Context) (restore func() error, err error) {
	if !r.HasSettings() {
		return func() error { return nil }, nil
	}
	restore, _, err = r.change(ctx, r.planner.sql["use_indexes"])
	return restore, err
}

// change runs a statement with the results of use_indexes, and reports whether it returned a row.
func (r *Runner) change(ctx context.Context, statement string) (restore func() error, found bool, err error) {
	var before, now string
	err = r.plannerRow(ctx, statement, nil, &before, &now)
	return func() error {
		if before == now {
			return nil
		}
		return r.plannerRow(ctx, r.planner.sql["restore_settings"], []any{before}, new(string))
	}, now != "", err
}

// WhileSmall calls fn in the transaction of ctx, with table scans disabled if the named statement,
// such as before_fence, finds a small table. On large tables it saves both round trips. The dialect may
// lack the statement.
func (r *Runner) WhileSmall(ctx context.Context, name string, fn func() error) error {
	statement := r.sql[name]
	if !r.HasSettings() || statement == "" {
		return fn()
	}
	if _, err := r.work.Conn(ctx); err != nil {
		return err
	}
	if until, large := r.planner.largeUntil.Load(statement); large && time.Now().Before(until.(time.Time)) {
		return fn()
	}
	restore, small, err := r.change(ctx, statement)
	if err != nil {
		return err
	}
	if !small {
		r.planner.largeUntil.Store(statement, time.Now().Add(recheck))
	}
	if err := fn(); err != nil {
		return err // a failed statement has aborted the transaction
	}
	return restore()
}

// WithoutScans returns fn with table scans disabled. Use it in a transaction that ends after fn.
func (r *Runner) WithoutScans(fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := r.UseIndexes(ctx); err != nil {
			return err
		}
		return fn(ctx)
	}
}

// Borrowed is like [Runner.WithoutScans] for the application's transaction. It restores the settings if fn
// succeeds. Otherwise the transaction or its savepoint must be rolled back, which restores them.
func (r *Runner) Borrowed(fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		restore, err := r.UseIndexes(ctx)
		if err == nil {
			err = fn(ctx)
		}
		if err != nil {
			return err
		}
		return restore()
	}
}

// Indexed reports whether the indexes of migration 5 exist. It may run a query, in the transaction
// of ctx if there is one.
func (r *Runner) Indexed(ctx context.Context) (indexed bool, err error) {
	if r.planner.sql["has_indexes"] == "" {
		return false, nil
	}
	r.planner.mu.Lock()
	indexed, until := r.planner.indexed, r.planner.until
	r.planner.mu.Unlock()
	if time.Now().Before(until) {
		return indexed, nil
	}
	if err := r.plannerRow(ctx, r.planner.sql["has_indexes"], nil, &indexed); err != nil {
		return false, err
	}
	r.planner.mu.Lock()
	defer r.planner.mu.Unlock()
	if r.planner.indexed, r.planner.until = indexed, time.Now().Add(recheck); indexed {
		r.planner.until = time.Now().Add(max(recheck, r.TrustIndexes))
	}
	return indexed, nil
}

// LacksIndexes reports whether the dialect can use the indexes of migration 5, and they are known to
// be missing.
func (r *Runner) LacksIndexes(ctx context.Context) bool {
	if r.planner.sql["has_indexes"] == "" {
		return false
	}
	var indexed bool
	err := r.work.Do(uow.Detach(ctx), func(ctx context.Context) (err error) {
		indexed, err = r.Indexed(ctx)
		return err
	}, uow.ReadOnly())
	return err == nil && !indexed
}

// runVariant calls run with the SQL of the named statement, or of its replacement; see
// [IndexedSuffix]. It may run a query first, as [Runner.Indexed] does.
func runVariant[T any](ctx context.Context, r *Runner, name string, run func(query string) (T, error)) (result T, err error) {
	if replacement := r.sql[name+IndexedSuffix]; replacement != "" {
		indexed, err := r.Indexed(ctx)
		if err != nil {
			return result, err
		}
		if indexed {
			if result, err := run(replacement); !r.Dropped(err) {
				return result, err
			}
		}
	}
	return run(r.sql[name])
}

// Dropped reports whether err means that a statement names an index which no longer exists, as after
// a down migration. [Runner.Indexed] then reports false. Only statements for MySQL and SQLite name
// indexes, and there the error leaves the transaction usable. If it occurs after the first step of a
// MySQL statement, the commit fails, and the next call succeeds.
func (r *Runner) Dropped(err error) bool {
	const keyDoesNotExist = 1176
	if err == nil || dialect.MySQLNumber(err) != keyDoesNotExist && !strings.Contains(err.Error(), "no such index") {
		return false
	}
	r.planner.mu.Lock()
	defer r.planner.mu.Unlock()
	r.planner.indexed, r.planner.until = false, time.Now().Add(recheck)
	return true
}

func (r *Runner) plannerRow(ctx context.Context, statement string, args []any, dest ...any) error {
	query := r.work.Look
	switch conn, err := r.work.StoreConn(ctx); {
	case err == nil:
		query = conn.Query
	case !errors.Is(err, uow.ErrNoTransaction):
		return err
	}
	rows, err := query(ctx, statement, args...)
	if err != nil {
		return err
	}
	return sqlrows.Each(rows, func(scan sqlrows.Scan) error { return scan(dest...) })
}
