// Package cost_test checks that the work of every named statement follows its job, and not the size
// of the tables or the planner's statistics.
//
// It runs the same operations beside small and large tables, and compares the rows and buffers that
// each statement reads. A statement that grows, or that no operation runs, needs a reason; see
// reasons_test.go. To run one dialect under one condition, and list the cost of every statement:
//
//	go test ./tests/e2e/cost -run 'EveryStatement/postgres/^empty_statistics$' -v -costs
//
// Coverage and outdated reasons are checked only if all conditions of a dialect run.
package cost_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/queryplan"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

var printCosts = flag.Bool("costs", false, "log the cost of every statement")

// small and large are the numbers of messages of each kind and owner.
const small, large = 100, 1000

// grew reports whether a cost depends on the size of the tables. The margins allow for deeper
// indexes, and for dead rows that the operations leave behind.
func grew(before, after cost) bool {
	return after.rows > min(before.rows*3/2+200, runaway-1) || after.buffers > before.buffers*2+30
}

// condition determines what the planner knows about the tables.
type condition struct {
	name string
	// plans is the plan_cache_mode. Conditions with custom plans run only on Postgres.
	plans string
	// prepare runs on the empty tables.
	prepare func(f *fixture)
	// fresh updates the statistics whenever the tables have grown.
	fresh bool
}

const generic, custom = "force_generic_plan", "force_custom_plan"

var conditions = []condition{
	{name: "no_statistics", plans: generic, prepare: warmUp},
	{name: "empty_statistics", plans: generic, prepare: func(f *fixture) { analyzeEmpty(f); warmUp(f) }},
	{name: "empty_statistics_custom", plans: custom, prepare: analyzeEmpty},
	{name: "unknown_consumer", prepare: func(f *fixture) { f.grow(history, large, neighbor); f.exec(f.analyze) }},
	{name: "fresh_statistics", plans: generic, fresh: true},
	{name: "fresh_statistics_custom", plans: custom, fresh: true},
}

// analyzeEmpty takes statistics on tables that are almost empty. SQLite records none for an empty table.
func analyzeEmpty(f *fixture) {
	f.grow(history[:1], 1, subject)
	f.exec(f.analyze)
}

// warmUp makes the connection cache the plan of each statement.
func warmUp(f *fixture) {
	count := f.meter.count
	f.meter.count = nil
	f.grow(garbage, 1, subject)
	f.run(slices.Concat(operations, purges))
	f.meter.count = count
}

// stages lists the kinds of messages that grow together, and the operations that are measured beside
// them. The messages of earlier stages remain.
var stages = []struct {
	kinds      []kind
	operations []operation
}{
	{history, operations},
	{backlog, besideBacklog},
	{garbage, purges},
}

func TestC3_EveryStatementCostsOnlyItsJob(t *testing.T) {
	for _, d := range []database{postgres, sqlite, mysql} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			r := &report{database: d, measured: map[string]bool{}, grown: map[use][]string{}}
			t.Cleanup(func() { r.check(t) })
			for _, c := range conditions {
				if c.plans != custom || d.name == postgres.name {
					r.run(t, c.name, func(f *fixture) { measure(f, c, r) })
				}
			}
			r.run(t, "without_indexes", func(f *fixture) { withoutIndexes(f, r) })
		})
	}
}

func measure(f *fixture, c condition, r *report) {
	if f.name == postgres.name && c.plans != "" {
		f.exec("SET plan_cache_mode = " + c.plans)
	}
	if c.prepare != nil {
		c.prepare(f)
	}
	for _, stage := range stages {
		at := func(size int) costs {
			f.grow(stage.kinds, size, neighbor, subject)
			if c.fresh {
				f.exec(f.analyze)
			}
			return f.run(stage.operations)
		}
		r.compare(f.t, c.name, at(small), at(large))
	}
	if c := f.run([]operation{{"scan", scan}})[use{"test.sql scan", "scan"}]; c.rows < large {
		f.t.Errorf("the counters show only %d rows for a table scan", c.rows)
	}
}

// scan reads a whole table, to show that the counters work.
func scan(ctx context.Context, f *fixture) {
	f.transaction(ctx, func(ctx context.Context) {
		must(must(f.work.StoreConn(ctx)).Exec(ctx, "/* test.sql scan */ SELECT 1 FROM inbox_stored WHERE attempt = 99"))
	})
}

// withoutIndexes checks the results of the operations before migration 5. The statements that have a
// replacement run only here, and may read any number of rows.
func withoutIndexes(f *fixture, r *report) {
	check(migrate.BackTo(f.t.Context(), f.db, f.dialect, 4))
	f.meter.count, f.meter.limits = nil, nil
	for _, stage := range stages {
		f.grow(stage.kinds, 10, neighbor, subject)
		ran := f.run(stage.operations)
		maps.DeleteFunc(ran, func(u use, _ cost) bool { return !slices.Contains(f.statements, u.statement+queryplan.IndexedSuffix) })
		r.compare(f.t, "without_indexes", ran, ran)
	}
}

// report collects the results of a dialect's conditions.
type report struct {
	database

	mu         sync.Mutex
	unfinished int // conditions that were skipped, not selected or aborted
	measured   map[string]bool
	grown      map[use][]string // descriptions of the growth, one per condition
}

func (r *report) run(t *testing.T, name string, fn func(*fixture)) {
	r.unfinished++
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		fn(newFixture(t, r.database))
		r.mu.Lock()
		defer r.mu.Unlock()
		r.unfinished--
	})
}

func (r *report) compare(t *testing.T, condition string, before, after costs) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lines []string
	for u, c := range after {
		r.measured[u.statement] = true
		change := fmt.Sprintf("%d -> %d rows", before[u].rows, c.rows)
		if r.name == postgres.name {
			change += fmt.Sprintf(", %d -> %d buffers", before[u].buffers, c.buffers)
		}
		if grew(before[u], c) {
			r.grown[u] = append(r.grown[u], condition+": "+change)
		}
		lines = append(lines, fmt.Sprintf("%s [%s] %s", u.statement, u.operation, change))
	}
	if slices.Sort(lines); *printCosts {
		t.Log("\n" + strings.Join(lines, "\n"))
	}
}

// check reports statements that need a reason, and reasons that are outdated.
func (r *report) check(t *testing.T) {
	unused := maps.Clone(commonReasons)
	maps.Copy(unused, r.reasons)
	reasons := maps.Clone(unused)
	excused := func(keys ...string) bool {
		i := slices.IndexFunc(keys, func(key string) bool { return reasons[key] != "" })
		if i >= 0 {
			delete(unused, keys[i])
		}
		return i >= 0
	}
	var lines []string
	for u, growth := range r.grown {
		if name := fmt.Sprintf("%s [%s]", u.statement, u.operation); !excused(name, u.statement, "["+u.operation+"]") {
			slices.Sort(growth)
			line := name + " " + growth[0]
			for _, other := range growth[1:] {
				condition, _, _ := strings.Cut(other, ":")
				line += "; " + condition
			}
			lines = append(lines, line)
		}
	}
	if r.unfinished == 0 {
		_, statements := labeled(r.dialect)
		for _, statement := range statements {
			if !r.measured[statement] && !excused(statement) {
				lines = append(lines, statement+": no operation runs it; add an operation or a reason")
			}
		}
		for key := range unused {
			lines = append(lines, key+": the reason is outdated; delete it")
		}
	}
	if slices.Sort(lines); len(lines) > 0 {
		t.Errorf("statement [operation] condition: small -> large tables; further conditions\n%s", strings.Join(lines, "\n"))
	}
}
