//go:build extended

package cost_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

var printCosts = flag.Bool("costs", false, "log the cost of every statement")

// report collects the results of a dialect's conditions, and checks them when the test ends.
type report struct {
	database

	mu         sync.Mutex
	unfinished int // conditions that were skipped, not selected or aborted
	measured   map[string]bool
	growths    []growth
}

// growth compares the costs of a use under one condition.
type growth struct {
	use
	condition     string
	before, after cost
}

func (g growth) String() string {
	line := fmt.Sprintf("%s [%s] %s: %d -> %d rows", g.statement, g.operation, g.condition, g.before.rows, g.after.rows)
	if g.after.buffers > 0 {
		line += fmt.Sprintf(", %d -> %d buffers", g.before.buffers, g.after.buffers)
	}
	return line
}

func newReport(t *testing.T, d database) *report {
	r := &report{database: d, measured: map[string]bool{}}
	t.Cleanup(func() {
		if problems := r.problems(); len(problems) > 0 {
			t.Errorf("statement [operation] condition: expected -> actual cost\n%s", strings.Join(problems, "\n"))
		}
	})
	return r
}

// run calls fn with a new database, in a parallel subtest.
func (r *report) run(t *testing.T, name string, fn func(*fixture)) { r.runOn(t, r.database, name, fn) }

func (r *report) runOn(t *testing.T, d database, name string, fn func(*fixture)) {
	r.unfinished++
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		fn(newFixture(t, d))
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
		g := growth{u, condition, before[u], c}
		r.measured[u.statement] = true
		if grew(g.before, g.after) {
			r.growths = append(r.growths, g)
		}
		lines = append(lines, g.String())
	}

	slices.Sort(lines)
	if *printCosts {
		t.Log("\n" + strings.Join(lines, "\n"))
	}
}

// problems returns a line for each statement that needs a reason, and for each outdated reason.
func (r *report) problems() (lines []string) {
	reasons := maps.Clone(commonReasons)
	maps.Copy(reasons, r.reasons)

	unused := maps.Clone(reasons)
	hasReason := func(keys ...string) bool {
		i := slices.IndexFunc(keys, func(key string) bool { return reasons[key] != "" })
		if i >= 0 {
			delete(unused, keys[i])
		}
		return i >= 0
	}

	unexplained := map[string][]growth{}
	for _, g := range r.growths {
		if operation := "[" + g.operation + "]"; !hasReason(g.statement+" "+operation, g.statement, operation) {
			unexplained[g.statement] = append(unexplained[g.statement], g)
		}
	}

	for _, growths := range unexplained {
		lines = append(lines, summary(growths))
	}

	if r.unfinished == 0 {
		_, statements := labeled(r.dialect)
		for _, statement := range statements {
			if !r.measured[statement] && !hasReason(statement) {
				lines = append(lines, statement+": no operation runs it; add an operation or a reason")
			}
		}

		for key := range unused {
			lines = append(lines, key+": the reason is outdated; delete it")
		}
	}

	slices.Sort(lines)
	return lines
}

// summary describes the worst growth of a statement, and names the other operations and conditions.
func summary(growths []growth) string {
	worst := slices.MaxFunc(growths, func(a, b growth) int { return cmp.Compare(a.after.rows, b.after.rows) })
	var others []string
	for _, g := range growths {
		if g.condition != worst.condition {
			others = append(others, g.condition)
		}
		if g.operation != worst.operation {
			others = append(others, "["+g.operation+"]")
		}
	}

	if len(others) == 0 {
		return worst.String()
	}

	slices.Sort(others)
	return worst.String() + "; also " + strings.Join(slices.Compact(others), " ")
}
