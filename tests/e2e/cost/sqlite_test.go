//go:build extended

package cost_test

import (
	"slices"
	"strings"
	"testing"
)

// C3: a claim on SQLite reads the keys or the due rows, whichever are fewer, and stops when it is full.
// The general test grows both together, and therefore cannot show this.
func TestC3_SQLiteClaimsBesideManyKeysOrManyDueRows(t *testing.T) {
	for name, c := range map[string]struct{ kinds, operations []string }{
		"scheduled_keys": {[]string{"scheduled-keyed", "retrying-broker"}, claimsOfFewRows},
		"blocked_key":    {[]string{"blocked"}, claimsOfFewRows},
		"due_keys":       {[]string{"due-keyed"}, []string{"backlog, outbox: claim", "backlog, inbox: claim", "backlog, outbox: claim one topic"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kinds := slices.DeleteFunc(slices.Concat(history, backlog), func(k kind) bool { return !slices.Contains(c.kinds, k.name) })
			chosen := slices.DeleteFunc(slices.Concat(operations, besideBacklog), func(o operation) bool { return !slices.Contains(c.operations, o.name) })
			equal(len(c.operations), len(chosen))
			requireFlat(newFixture(t, sqlite), kinds, chosen, ".sql claim")
		})
	}
}

var claimsOfFewRows = []string{
	"outbox: forward an ordering key", "outbox: claim one topic", "inbox: claim an ordering key", "inbox: retry and replay a broker's message",
}

// requireFlat fails if a statement whose name contains part reads more beside more rows of the kinds.
func requireFlat(f *fixture, kinds []kind, operations []operation, part string) {
	f.grow(kinds, 2*small, subject) // more keys than a claim scans before it counts the due rows
	before := f.run(operations)
	f.grow(kinds, large, subject)

	measured := 0
	for u, after := range f.run(operations) {
		if strings.Contains(u.statement, part) {
			measured++
			if grew(before[u], after) {
				f.t.Error(growth{u, "", before[u], after})
			}
		}
	}

	if measured < len(operations) {
		f.t.Errorf("only %d statements named %q ran in %d operations", measured, part, len(operations))
	}
}
