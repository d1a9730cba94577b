//go:build extended

package paths_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A scope selects the cells with any of the paths and any of the modes. An empty list selects all.
type scope struct{ paths, modes string }

func (s scope) has(at coordinates) bool {
	in := func(list, name string) bool { return list == "" || slices.Contains(strings.Split(list, ", "), name) }
	return in(s.paths, at.path.name) && in(s.modes, at.mode.name)
}

const (
	brokers       = "broker, discarding"
	retryQueue    = "retried, paused, blocked, replayed"
	acceptedQueue = "accepted, intake"
)

// A difference is a deliberate rule that applies only to some cells. The manual lists its scope and its rule.
type difference struct {
	scope
	rule, reason string
	changes      map[string]outcome // by scenario; see outcome.but
	separate     bool               // the message shares no transaction
}

var differences = []difference{
	{
		paths: acceptedQueue,
		rule: "A waiting or retrying message reserves its ID and idempotency key, so its duplicates are skipped. " +
			"On other paths, a duplicate can run instead.",
		reason: "Accept must report duplicates immediately. " +
			"A broker's retry reserves nothing, so that a corrected resend can run.",
		changes: map[string]outcome{
			"A2 B14 twin of a retrying message":                {runs: "a a", effects: none, events: none, hooks: "a", states: "a dead"},
			"A6 accepted twin of a running message that fails": once(outcome{runs: "a a"}),
			"B11 copy of a retrying message":                   {seen: "a retrying(1)"},
		},
	},
	{
		paths: acceptedQueue,
		rule: "The message keeps its idempotency key, even after an edit. " +
			"On other paths, the key is computed again.",
		reason: "The key belongs to the envelope, and the handler has no function that computes it.",
		changes: map[string]outcome{
			"A11 key becomes invalid": {hooks: none, seen: "a processed"},
			"B10 edit of the key":     {runs: "a a b", effects: "a b", events: "a b", states: "a processed, a edited, b processed"},
		},
	},
	{
		paths: acceptedQueue,
		rule: "`HandleTimeout` cancels the handler. " +
			"Other paths have a time limit only if the subscriber cancels deliveries at an ack deadline.",
		reason: "No broker times out these messages. A retry must have as much time as its first delivery.",
		changes: map[string]outcome{
			"B12 handler exceeds HandleTimeout": {effects: none, events: none, states: "a retrying(1)"},
		},
	},
	{
		paths: "retried, replayed, " + acceptedQueue,
		rule: "If the dead-letter topic or a poison queue takes the message, it also becomes dead, and " +
			"**the dead hook runs**. On other paths, the inbox keeps nothing.",
		reason: "The inbox has taken responsibility for the message, and released programs compensate each of its " +
			"dead letters.",
		changes: map[string]outcome{
			"A21 poison queue spares the neighbor": {hooks: "a", states: "a dead"},
			"A28 poison queue takes the message":   {hooks: "a", states: "a dead"},
			"B6 dead-letter topic and requeue": {
				runs: "a", effects: none, events: none, hooks: "a", states: "a dead", seen: "100 from payments [a dead]",
			},
		},
	},
	{
		paths: "retried, replayed, " + acceptedQueue,
		rule: "If a middleware swallows the error, the message becomes dead without the hook, even if its run " +
			"had no effect or you accept `handler_error_swallowed`.",
		reason:  "The inbox has taken responsibility for the message, so it does not delete it unprocessed.",
		changes: map[string]outcome{"A28 swallowed error is accepted": {states: "a dead"}},
	},
	{
		paths: "retried, replayed",
		rule: "If a middleware drops a message that it passed on earlier, the message becomes dead without the " +
			"hook.",
		reason:  "A deduplicating middleware would otherwise lose the message.",
		changes: map[string]outcome{"A28 middleware drops the message": {seen: "a dead"}},
	},
	{
		paths: acceptedQueue,
		rule: "If a middleware drops a new message, `Find` reports it as processed. " +
			"As on every path, a duplicate can still run.",
		reason:  "The stored row needs a final state.",
		changes: map[string]outcome{"A28 middleware drops the message": {seen: "a processed"}},
	},
	{
		paths:   "retried, blocked, replayed, " + acceptedQueue,
		rule:    "The message lacks the context values of transports other than Kafka.",
		reason:  "A context cannot be stored.",
		changes: map[string]outcome{"B12 context value": {seen: "<nil>"}},
	},
	{
		paths: brokers,
		rule: "A delivery that stalls before its handler can still run after a redelivery has failed or become " +
			"dead, like any duplicate. On other paths, it has lost its lease.",
		reason: "The inbox cannot tell a stalled delivery from a producer's resend.",
		changes: map[string]outcome{
			"B4 late start after a takeover that was declined without a hook": once(outcome{runs: "a a"}),
		},
	},
	{
		paths: brokers,
		rule: "With `CountBeforeStart`, a failure after a crash counts no further attempt if it comes sooner than " +
			"the schedule allows.",
		reason:  "The inbox cannot tell a crash from a running duplicate, and duplicates must not use up the attempts.",
		changes: map[string]outcome{"B6 B17 failure after a counted crash": {seen: "a retrying(1)"}},
	},
	{
		paths:  "accepted",
		rule:   "Metadata must be text, and nil and empty payloads are not distinguished.",
		reason: "The row has no delivery header, so the driver decides.",
		changes: map[string]outcome{
			"B11 nil payload":   {seen: "nil and empty are confused"},
			"B11 empty payload": {seen: "nil and empty are confused"},
		},
	},
	{
		paths:  "intake",
		rule:   "Immediate retries are off.",
		reason: "They would exceed the throttle's rate.",
		changes: map[string]outcome{
			"A12 immediate retries": {runs: "a", effects: none, events: none, states: "a retrying(1)"},
		},
	},
	{
		paths: retryQueue, modes: "shared",
		rule:     "Each message gets a separate transaction.",
		reason:   "A message in the retry queue is likely to fail, which would roll back the others.",
		separate: true,
	},
	{
		modes:   "leased",
		rule:    "If a delivery fails, the handler's outgoing messages are discarded, but its other effects remain.",
		reason:  "The handler has no transaction.",
		changes: map[string]outcome{"B6 nack": {effects: "a"}},
	},
	{
		modes:  "leased",
		rule:   "If a delivery fails after the handler has returned nil, the message becomes dead instead of being retried.",
		reason: "A retry would repeat the remote call.",
		changes: map[string]outcome{
			"A10 invalid output":         {effects: "a", states: "a dead"},
			"A5 success after a timeout": {effects: "a", states: "a dead"},
		},
	},
	{
		modes:  "leased",
		rule:   "`Accept` skips a duplicate of a running message, even if that message then fails or becomes dead.",
		reason: "The lease is a committed reservation, so Accept has no lock to wait for.",
		changes: map[string]outcome{
			"A6 accepted twin of a running message that fails": once(outcome{runs: "a a"}),
		},
	},
	leasedIntakeReads,
}

// A requirement makes the cells of a scope impossible for the scenarios that need it.
type requirement struct {
	excludes scope
	reason   string
}

var (
	anyHandler = &requirement{
		excludes: scope{paths: "intake", modes: "shared, batch"},
		reason:   "The router rejects a throttled handler in these modes.",
	}
	storedMessage = &requirement{
		excludes: scope{paths: brokers},
		reason:   "The inbox has no row and no lease for a message that waits in its broker or in a middleware.",
	}
	contextValue = &requirement{
		excludes: scope{paths: "paused"},
		reason:   "The router holds such a message instead of storing it.",
	}
	binaryMetadata = &requirement{
		excludes: scope{paths: "accepted"},
		reason:   "Accept rejects the envelope.",
	}
	countBeforeStart = &requirement{
		excludes: scope{modes: "shared"},
		reason:   "The router rejects CountBeforeStart with Batch.",
	}
	batchHandler = &requirement{
		excludes: scope{modes: "transactional, shared, leased"},
		reason:   "The handler gets a single message.",
	}
	transaction = &requirement{
		excludes: scope{modes: "leased"},
		reason:   "The handler has no transaction.",
	}
	intake = &requirement{
		excludes: scope{paths: brokers + ", accepted, " + retryQueue},
		reason:   "The message passes no intake.",
	}
	noTransaction = &requirement{
		excludes: scope{modes: "transactional, shared, batch"},
		reason:   "The transaction locks the message until the handler returns.",
	}
	neverFailed = &requirement{
		excludes: scope{paths: "retried, replayed"},
		reason:   "The message has failed on its way to this path.",
	}
	noIntake = &requirement{
		excludes: scope{paths: "intake"},
		reason:   "The intake stores the broker's copy as a new message, which replaces the dead one.",
	}
	processor = &requirement{
		excludes: scope{modes: "batch"},
		reason:   "A cqrs processor has no batch handlers.",
	}
)

func (at coordinates) impossible() bool {
	if at.scenario.usesProcessor && processor.excludes.has(at) {
		return true
	}
	return anyHandler.excludes.has(at) || (at.scenario.needs != nil && at.scenario.needs.excludes.has(at))
}

// want returns the scenario's outcome, with the differences that apply to the cell.
func (at coordinates) want() outcome {
	want := at.scenario.want
	for _, d := range differences {
		if d.has(at) {
			want = want.but(d.changes[at.scenario.name])
		}
	}
	return want
}

// shares reports whether "a" must share a transaction with its neighbor.
func (at coordinates) shares() bool {
	separate := slices.ContainsFunc(differences, func(d difference) bool { return d.separate && d.has(at) })
	return at.mode.shares() && !separate
}

func TestEveryDifferenceChangesACell(t *testing.T) {
	for _, d := range differences {
		require.NotEmpty(t, d.reason, d.rule)
		require.True(t, d.separate || len(d.changes) > 0, d.rule)

		for name, changes := range d.changes {
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
			require.GreaterOrEqual(t, i, 0, "no scenario is named %q", name)
			require.NotEqual(t, scenarios[i].want, scenarios[i].want.but(changes), name)
			require.True(t, slices.ContainsFunc(scenarios[i].cells(), d.has), name)
		}
	}
}

func TestManualListsTheDifferences(t *testing.T) {
	var want []string
	for _, d := range differences {
		want = append(want, fmt.Sprintf("| %s | %s | %s |", cmp.Or(d.paths, "all"), cmp.Or(d.modes, "all"), d.rule))
	}

	// Each feature's page has a table with its own differences.
	pages, err := filepath.Glob("../../../docs/behavior/*.md")
	require.NoError(t, err)

	var listed []string
	for _, path := range pages {
		page, err := os.ReadFile(path)
		require.NoError(t, err)
		listed = append(listed, differencesIn(string(page))...)
	}

	require.ElementsMatch(t, want, listed)
}

// differencesIn returns the rows of a page's table of differences, without their links.
func differencesIn(page string) []string {
	const header = "| Paths | Modes | Rule |\n|---|---|---|\n"

	_, rest, hasTable := strings.Cut(strings.ReplaceAll(page, "\r", ""), header)
	if !hasTable {
		return nil
	}

	table, _, _ := strings.Cut(rest, "\n\n")
	withoutLinks := regexp.MustCompile(`\[(.*?)\]\(.*?\)`).ReplaceAllString(table, "$1")
	return strings.Split(strings.TrimSpace(withoutLinks), "\n")
}
