// Package queryplan keeps the cost of statements independent of the database's statistics.
//
// A planner that believes a table to be small reads all of it, and PostgreSQL keeps that plan while
// the table grows. The library therefore disables such plans for its own statements. Statements that
// run for every message in a handler's transaction cannot afford that round trip; see
// dialect/postgres/planner.sql.
package queryplan

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// IndexedSuffix ends the name of a statement that replaces another once the indexes of migration 5
// exist. Both statements have the same arguments and results.
const IndexedSuffix = "_indexed"

// recheck is how long the presence of the indexes, and the finding that tables are large, are cached.
const recheck = 10 * time.Second

// Planner runs the statements of planner.sql. A nil Planner, or that of a dialect without the file,
// changes nothing and reports no indexes.
type Planner struct {
	// TrustIndexes, if longer than the default, is how long the indexes are assumed to remain once they exist.
	TrustIndexes time.Duration

	work *uow.UnitOfWork
	sql  dialect.Queries

	mu      sync.Mutex
	indexed bool
	until   time.Time

	largeUntil sync.Map // statement of WhileSmall to time.Time
}

// New returns the planner for a unit of work. It does not query the database.
func New(work *uow.UnitOfWork) *Planner {
	p := &Planner{work: work}
	if work.Validate() == nil {
		p.sql, _ = work.Dialect().Load("planner.sql") // statements work without the file, only slower
	}
	return p
}

// HasSettings reports whether the dialect changes planner settings, which requires a transaction.
func (p *Planner) HasSettings() bool { return p != nil && p.sql["use_indexes"] != "" }

// UseIndexes disables table scans in the transaction of ctx. Call restore before the application's
// statements run in that transaction.
func (p *Planner) UseIndexes(ctx context.Context) (restore func() error, err error) {
	if !p.HasSettings() {
		return func() error { return nil }, nil
	}
	restore, _, err = p.change(ctx, p.sql["use_indexes"])
	return restore, err
}

// change runs a statement with the results of use_indexes, and reports whether it returned a row.
func (p *Planner) change(ctx context.Context, statement string) (restore func() error, found bool, err error) {
	var before, now string
	err = p.row(ctx, statement, nil, &before, &now)
	return func() error {
		if before == now {
			return nil
		}
		return p.row(ctx, p.sql["restore_settings"], []any{before}, new(string))
	}, now != "", err
}

// WhileSmall calls fn in the transaction of ctx, with table scans disabled if statement finds a small
// table. On large tables it saves both round trips. statement is the SQL of a statement such as
// before_fence, or "".
func (p *Planner) WhileSmall(ctx context.Context, statement string, fn func() error) error {
	if !p.HasSettings() || statement == "" {
		return fn()
	}
	if _, err := p.work.Conn(ctx); err != nil {
		return err
	}
	if until, large := p.largeUntil.Load(statement); large && time.Now().Before(until.(time.Time)) {
		return fn()
	}
	restore, small, err := p.change(ctx, statement)
	if err != nil {
		return err
	}
	if !small {
		p.largeUntil.Store(statement, time.Now().Add(recheck))
	}
	if err := fn(); err != nil {
		return err // a failed statement has aborted the transaction
	}
	return restore()
}

// Own returns fn with table scans disabled. Use it in a transaction that ends after fn.
func (p *Planner) Own(fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := p.UseIndexes(ctx); err != nil {
			return err
		}
		return fn(ctx)
	}
}

// Borrowed is like [Planner.Own] for the application's transaction. It restores the settings if fn
// succeeds. Otherwise the transaction or its savepoint must be rolled back, which restores them.
func (p *Planner) Borrowed(fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		restore, err := p.UseIndexes(ctx)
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
func (p *Planner) Indexed(ctx context.Context) (indexed bool, err error) {
	if p == nil || p.sql["has_indexes"] == "" {
		return false, nil
	}
	p.mu.Lock()
	indexed, until := p.indexed, p.until
	p.mu.Unlock()
	if time.Now().Before(until) {
		return indexed, nil
	}
	if err := p.row(ctx, p.sql["has_indexes"], nil, &indexed); err != nil {
		return false, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.indexed, p.until = indexed, time.Now().Add(recheck); indexed {
		p.until = time.Now().Add(max(recheck, p.TrustIndexes))
	}
	return indexed, nil
}

// LacksIndexes reports whether the dialect can use the indexes of migration 5, and they are known to
// be missing.
func (p *Planner) LacksIndexes(ctx context.Context) bool {
	if p == nil || p.sql["has_indexes"] == "" {
		return false
	}
	var indexed bool
	err := p.work.Do(uow.Detach(ctx), func(ctx context.Context) (err error) {
		indexed, err = p.Indexed(ctx)
		return err
	}, uow.ReadOnly())
	return err == nil && !indexed
}

// Run calls run with the SQL of the named statement, or of its replacement; see [IndexedSuffix]. It may
// run a query first, as [Planner.Indexed] does.
func Run[T any](ctx context.Context, p *Planner, queries dialect.Queries, name string, run func(query string) (T, error)) (result T, err error) {
	if replacement := queries[name+IndexedSuffix]; replacement != "" {
		indexed, err := p.Indexed(ctx)
		if err != nil {
			return result, err
		}
		if indexed {
			if result, err := run(replacement); !p.Dropped(err) {
				return result, err
			}
		}
	}
	return run(queries[name])
}

// Dropped reports whether err means that a statement names an index which no longer exists, as after
// a down migration. [Planner.Indexed] then reports false. Only statements for MySQL and SQLite name
// indexes, and there the error leaves the transaction usable. If it occurs after the first step of a
// MySQL statement, the commit fails, and the next call succeeds.
func (p *Planner) Dropped(err error) bool {
	const keyDoesNotExist = 1176
	if err == nil || dialect.MySQLNumber(err) != keyDoesNotExist && !strings.Contains(err.Error(), "no such index") {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.indexed, p.until = false, time.Now().Add(recheck)
	return true
}

func (p *Planner) row(ctx context.Context, statement string, args []any, dest ...any) error {
	query := p.work.Look
	switch conn, err := p.work.StoreConn(ctx); {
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
