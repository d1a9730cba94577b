//go:build extended

// Package paths_test runs every scenario on every path that a message can take, in every mode of a handler.
// Each combination is a cell. All cells of a scenario have the same outcome, unless a listed difference applies.
//
// To extend the table, add an entry to scenarios, paths or modes. To run some cells:
//
//	go test -tags extended ./tests/e2e/paths -run 'TestScenarios/sqlite/permanent_error/accepted/leased'
package paths_test

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var (
	databases = &harness.Pool{PostgresDriver: "pgx", Connections: 4, Setup: []string{
		"CREATE TABLE ledger (position integer PRIMARY KEY, kind varchar(16) NOT NULL, id varchar(64) NOT NULL)",
	}}
	seed = flag.Uint64("paths.seed", 1, "selects the cells that TestScenarios runs on PostgreSQL and MariaDB")

	scenarios = slices.Concat(
		contentScenarios, duplicateScenarios, failureScenarios, interruptionScenarios,
		runScenarios, deadScenarios, operatorScenarios, orderScenarios, cqrsScenarios,
		guardScenarios, databaseScenarios, messageScenarios, refundScenarios, middlewareScenarios,
		originScenarios, goChannelScenarios, conflictScenarios, completeScenarios, jobScenarios,
		successScenarios, replayScenarios,
		rollbackScenarios,
	)
)

func TestMain(m *testing.M) {
	otel.SetTextMapPropagator(propagation.TraceContext{})
	otel.SetTracerProvider(sdktrace.NewTracerProvider())
	databases.Main(m)
}

// A scenario is the story of message "a". Each step begins when no message is running or due.
type scenario struct {
	name    string
	needs   *requirement
	given   func(*cell) // changes the settings or the message
	handler []action    // for each delivery of "a" that reaches the handler; further deliveries succeed
	waiting func(*cell) // runs while the message waits on its path
	running func(*cell) // runs while a delivery stalls
	then    func(*cell)
	want    outcome

	usesProcessor bool // a cqrs processor calls the handler
}

// An outcome is the result of a cell. Each field but states and seen lists message IDs in order.
type outcome struct {
	runs    string // the deliveries that reached the handler
	effects string // committed writes, or a leased handler's successful calls
	events  string // committed outgoing messages
	hooks   string // committed dead hooks
	letters string // messages in the dead-letter topic
	states  string // the final states, with the attempts that failed during the story
	seen    string // the story's observations
}

// none is the value with which [outcome.but] clears a field.
const none = "-"

// but returns o with the fields that changes sets.
func (o outcome) but(changes outcome) outcome {
	field := func(old, changed string) string { return strings.TrimPrefix(cmp.Or(changed, old), none) }
	return outcome{
		runs:    field(o.runs, changes.runs),
		effects: field(o.effects, changes.effects),
		events:  field(o.events, changes.events),
		hooks:   field(o.hooks, changes.hooks),
		letters: field(o.letters, changes.letters),
		states:  field(o.states, changes.states),
		seen:    field(o.seen, changes.seen),
	}
}

func TestScenarios(t *testing.T) {
	random := rand.New(rand.NewPCG(*seed, 0))
	sample := func(row []coordinates) []coordinates {
		random.Shuffle(len(row), func(i, j int) { row[i], row[j] = row[j], row[i] })
		return row[:min(2, len(row))]
	}

	runTable(t, "sqlite", slices.Clone)
	runTable(t, "postgres", sample)
	runTable(t, "mariadb", sample)
}

// coordinates identifies a cell.
type coordinates struct {
	scenario scenario
	path     path
	mode     mode
}

func (at coordinates) String() string {
	return at.scenario.name + "/" + at.path.name + "/" + at.mode.name
}

func (s scenario) cells() (row []coordinates) {
	for _, p := range paths {
		for _, m := range modes {
			row = append(row, coordinates{scenario: s, path: p, mode: m})
		}
	}
	return slices.DeleteFunc(row, coordinates.impossible)
}

// runTable runs the chosen cells of each scenario. Cells mostly wait, so more of them run at once than -parallel allows.
func runTable(t *testing.T, engine string, choose func([]coordinates) []coordinates) {
	var cells []coordinates
	for _, s := range scenarios {
		cells = append(cells, choose(s.cells())...)
	}

	t.Run(engine, func(t *testing.T) {
		slots := make(chan struct{}, 6) // each slot needs a database, which is expensive on a server
		if engine == "sqlite" {
			slots = make(chan struct{}, 24)
		}

		var running sync.WaitGroup
		for _, at := range cells {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(at.String(), func(t *testing.T) { at.check(t, engine) })
			})
		}

		running.Wait()
	})
}

// check runs a cell. Only the scheduler decides whether two messages share a transaction, and whether a handler stalls
// before a short timeout, so the cell is repeated until they do. Every repetition must have the expected outcome.
func (at coordinates) check(t *testing.T, engine string) {
	db := databases.Borrow(t, engine)
	if !slices.ContainsFunc(db.Tables, func(name string) bool { return strings.Contains(name, "throttle") }) {
		require.NoError(t, migrate.Throttle(t.Context(), db.DB, db.Dialect))
		db.Migrate(t)
	}

	for repetition := range 100 {
		if newCell(t, at, db, repetition).run() {
			return
		}
		t.Log("no shared transaction, or an early timeout; repeating")
		require.NoError(t, db.Clear())
	}

	t.Fatal("the message never shared a transaction, or always timed out before its handler stalled")
}
