package sqlrun

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
)

// This file keeps statements on their indexes. It changes PostgreSQL's planner settings for a transaction, so that
// table scans are disabled.

// recheckAfter is how long the finding that tables are large is cached.
const recheckAfter = 10 * time.Second

// The finding that tables are small is cached until it has reached both limits. Measuring them costs four times as much
// as changing the settings, and tables with a short retention stay small. With only the time limit, every message of
// a quiet consumer would wait for a measurement. An outdated finding is safe, because the settings suit large tables too.
const (
	recheckSmallAfter     = 100 * time.Millisecond
	recheckSmallAfterUses = 16
)

// planner keeps the cost of statements independent of the database's statistics.
//
// A database that believes a table to be small reads all of it, and PostgreSQL keeps that plan while the table grows.
// The library therefore changes the planner settings to disable such plans for its own statements. The change costs a
// round trip, which is too much for statements that run for every message in a handler's transaction; see
// dialect/postgres/planner.sql. The other databases have no such settings.
type planner struct {
	sql   dialect.Queries
	sizes sync.Map // statement name to *tableSize; see [Runner.UseIndexesIfSmall]
}

// tableSize is the cached finding of a statement that measures tables.
type tableSize struct {
	large      bool
	validUntil time.Time
	uses       atomic.Int64 // counted only for small tables
}

// cachedSize returns the cached finding of the named statement, which measures tables; see [Runner.UseIndexesIfSmall].
// Both results are false if there is no finding or it has expired. Each call counts as a use of the finding.
func (p *planner) cachedSize(name string) (large, known bool) {
	cached, found := p.sizes.Load(name)
	if !found {
		return false, false
	}

	size := cached.(*tableSize)
	isRecent := time.Now().Before(size.validUntil)
	if size.large {
		return isRecent, isRecent
	}

	uses := size.uses.Add(1)
	return false, isRecent || uses <= recheckSmallAfterUses
}

// IsKnownSmall reports whether the named statement has lately found its tables small. A caller that does not restore
// the settings can then change them with [Runner.RunOrDefer], and save the round trip of [Runner.UseIndexesIfSmall].
func (r *Runner) IsKnownSmall(name string) bool {
	large, known := r.planner.cachedSize(name)
	return known && !large
}

// HasPlannerSettings reports whether the dialect changes planner settings, which requires a transaction.
func (r *Runner) HasPlannerSettings() bool { return r.planner.sql["use_indexes"] != "" }

// UseIndexes disables table scans in the transaction of ctx. Call restore before the application's
// statements run in that transaction.
func (r *Runner) UseIndexes(ctx context.Context) (restore func() error, err error) {
	if !r.HasPlannerSettings() {
		return func() error { return nil }, nil
	}

	previous, _, err := r.disableScans(ctx, r.planner.sql["use_indexes"])
	return func() error { return r.RestoreSettings(ctx, previous) }, err
}

// disableScans runs the SQL in statement, which disables table scans for the rest of the transaction in ctx. Like
// use_indexes, the statement must return a row with the previous and the new settings, or no row if it has left them
// alone. found reports whether there was a row. previous is empty if no setting has changed.
func (r *Runner) disableScans(ctx context.Context, statement string) (previous string, found bool, err error) {
	var current string
	err = r.scanPlannerRow(ctx, statement, nil, &previous, &current)

	if previous == current {
		previous = "" // there is nothing to restore
	}

	return previous, current != "", err
}

// RestoreSettings sets the planner settings in the transaction of ctx back to previous, a result of
// [Runner.UseIndexesIfSmall], so that the application's statements are planned as usual. It does nothing for "".
func (r *Runner) RestoreSettings(ctx context.Context, previous string) error {
	if previous == "" {
		return nil
	}
	return r.scanPlannerRow(ctx, r.planner.sql["restore_settings"], []any{previous}, new(string))
}

// UseIndexesIfSmall disables table scans in the transaction of ctx, but only while the tables are small. On large
// tables the planner chooses the index anyway, so the round trip is saved. It returns the previous settings for
// [Runner.RestoreSettings], or "" if it has changed none.
//
// name is the statement that measures the tables, such as use_indexes_to_mark_processed. Its finding is cached in the
// runner. If the database needs no such statement, nothing is changed.
func (r *Runner) UseIndexesIfSmall(ctx context.Context, name string) (previous string, err error) {
	if !r.HasPlannerSettings() || !r.Has(name) {
		return "", nil
	}

	// A setting lasts only for its transaction. Without one, the change would have no effect, so the call fails.
	if _, err := r.work.Conn(ctx); err != nil {
		return "", err
	}

	isLarge, isCached := r.planner.cachedSize(name)
	if isLarge {
		return "", nil
	}
	if isCached { // the tables are small
		previous, _, err = r.disableScans(ctx, r.planner.sql["use_indexes"])
		return previous, err
	}

	// The named statement measures the tables. It changes the settings and returns a row only if they are small.
	previous, small, err := r.disableScans(ctx, r.sql[name])
	if err != nil {
		return "", err
	}

	// Small tables are measured again sooner, because each call costs a round trip until they are found to be large.
	valid := recheckAfter
	if small {
		valid = recheckSmallAfter
	}

	r.planner.sizes.Store(name, &tableSize{large: !small, validUntil: time.Now().Add(valid)})
	return previous, nil
}

// WithoutScansIfSmall calls fn between [Runner.UseIndexesIfSmall] and [Runner.RestoreSettings].
func (r *Runner) WithoutScansIfSmall(ctx context.Context, name string, fn func() error) error {
	previous, err := r.UseIndexesIfSmall(ctx, name)
	if err != nil {
		return err
	}

	// A failed statement has aborted the transaction, so the settings are not restored.
	if err := fn(); err != nil {
		return err
	}

	return r.RestoreSettings(ctx, previous)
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

// WithoutScansThenRestore is like [Runner.WithoutScans] for the application's transaction. It restores the settings if fn
// succeeds. Otherwise the transaction or its savepoint must be rolled back, which restores them.
func (r *Runner) WithoutScansThenRestore(fn func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		restore, err := r.UseIndexes(ctx)
		if err != nil {
			return err
		}

		if err := fn(ctx); err != nil {
			return err
		}

		return restore()
	}
}

// scanPlannerRow runs the SQL in statement, in the transaction of ctx, and scans its row, if any, into dest.
func (r *Runner) scanPlannerRow(ctx context.Context, statement string, args []any, dest ...any) error {
	conn, err := backend.Of(r.work).StoreConn(ctx)
	if err != nil {
		return err
	}

	rows, err := conn.Query(ctx, statement, args...)
	if err != nil {
		return err
	}

	return sqlrows.Each(rows, func(scan sqlrows.Scan) error { return scan(dest...) })
}
