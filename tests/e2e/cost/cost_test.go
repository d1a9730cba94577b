//go:build extended

// Package cost_test checks that the work of every named statement follows its job, and not the size
// of the tables or the planner's statistics.
//
// It runs the same operations beside small and large tables, and compares the rows and buffers that
// each statement reads. A statement that grows, or that no operation runs, needs a reason; see
// reasons_test.go. To run one dialect under one condition, and list the cost of every statement:
//
//	go test -tags extended ./tests/e2e/cost -run 'EveryStatement/postgres/^empty_statistics$' -v -costs
//
// Coverage and outdated reasons are checked only if all conditions of a dialect run.
package cost_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// small and large are the numbers of messages of each kind and owner.
const small, large = 50, 500

// grew reports whether a cost depends on the size of the tables. The margins allow for deeper
// indexes, and for dead rows that the operations leave behind.
func grew(before, after cost) bool {
	return after.rows >= runaway || after.rows > before.rows*3/2+120 || after.buffers > before.buffers*2+30
}

// condition determines what the planner knows about the tables.
type condition struct {
	name    string
	prepare func(f *fixture) // runs on the empty tables
	fresh   bool             // the statistics are updated whenever the tables have grown

	throttled bool // the database has the tables and indexes of migrate.Throttle
}

var conditions = []condition{
	{name: "no_statistics", prepare: warmUp},
	{name: "empty_statistics", prepare: func(f *fixture) {
		analyzeOneRow(f)
		warmUp(f)
	}},
	{name: "unknown_consumer", prepare: func(f *fixture) {
		f.grow(history, small, neighbor)
		f.exec(f.analyze)
	}},
	{name: "fresh_statistics", prepare: func(*fixture) {}, fresh: true},
	{name: "throttled_empty_statistics", throttled: true, prepare: func(f *fixture) {
		f.growRates(1)
		analyzeOneRow(f)
		warmUp(f)
	}},
	{name: "throttled_fresh_statistics", throttled: true, prepare: func(*fixture) {}, fresh: true},
}

// analyzeOneRow takes statistics on almost empty tables. SQLite records none for an empty table.
func analyzeOneRow(f *fixture) {
	f.grow(history[:1], 1, subject)
	f.exec(f.analyze)
}

// warmUp makes a Postgres connection cache the plan of each statement. The other databases cache no
// plan that depends on the size of a table.
func warmUp(f *fixture) {
	if f.name == postgres.name {
		count := f.meter.count
		f.meter.count = nil
		f.run(operations)
		f.meter.count = count
	}
}

func TestC3_EveryStatementCostsOnlyItsJob(t *testing.T) {
	for _, d := range []database{dedicatedPostgres(), sqlite, mysql} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			r := newReport(t, d)
			for _, c := range conditions {
				// MySQL takes statistics when it creates a table.
				if c.name != "no_statistics" || d.name != mysql.name {
					on := d
					if c.throttled {
						on = withThrottleTables(d)
					}
					r.runOn(t, on, c.name, func(f *fixture) { measure(f, c, r) })
				}
			}

			if d.name == postgres.name {
				for _, c := range cheapScans {
					r.run(t, c.name, func(f *fixture) { planAtEachSize(f, c, r) })
				}
			}
		})
	}
}

// measure grows the history, the backlog and the garbage in turn, and compares the costs at both sizes.
func measure(f *fixture, c condition, r *report) {
	if c.throttled {
		f.addThrottles()
	}
	c.prepare(f)
	grow := func(kinds []kind, size int) {
		f.grow(kinds, size, neighbor, subject)
		f.growRates(size)
		if c.fresh {
			f.exec(f.analyze)
		}
	}

	grow(history, small)
	before := f.run(operations)
	beforeCustom := f.runWithCustomPlans(inHandlers)
	grow(history, large)
	r.compare(f.t, c.name, before, f.run(operations))
	r.compare(f.t, c.name+"+custom_plans", beforeCustom, f.runWithCustomPlans(inHandlers))

	grow(backlog, small)
	before = f.run(besideBacklog)
	grow(backlog, large)
	r.compare(f.t, c.name, before, f.run(besideBacklog))

	preventCleanup(f)
	grow(garbage, small)
	before = f.run(purgeSeries(small))
	grow(garbage, large)
	r.compare(f.t, c.name, before, f.run(purgeSeries(large)))

	if c := f.run([]operation{{"scan", scan}})[use{"test.sql scan", "scan"}]; c.rows < large {
		f.t.Errorf("the counters show only %d rows for a table scan", c.rows)
	}
}

// preventCleanup holds a snapshot on Postgres until the test ends. Deleted rows then stay in the
// indexes as they do until a vacuum, and the counters show each one that a statement reads again.
func preventCleanup(f *fixture) {
	if f.name == postgres.name {
		db := must(sql.Open("pgx", f.dsn))
		f.t.Cleanup(func() { check(db.Close()) })
		tx := must(db.BeginTx(context.Background(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead}))
		f.t.Cleanup(func() { check(tx.Rollback()) })
		must(tx.Exec("SELECT 1"))
	}
}

// scan reads a whole table, to show that the counters work.
func scan(ctx context.Context, f *fixture) {
	f.transaction(ctx, func(ctx context.Context) {
		must(must(backend.Of(f.work).StoreConn(ctx)).Exec(ctx, "/* test.sql scan */ SELECT 1 FROM inbox_stored WHERE attempt = 99"))
	})
}
