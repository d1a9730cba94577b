//go:build extended

// Package lifecycle_test checks the message lifecycle against a reference model, through the public API.
//
// Each sequence draws a configuration (config_test.go) and a list of operations (operations_test.go, controls_test.go). After each
// operation the test waits until the system is idle and checks the invariants (model_test.go).
//
// The default run is short and has a fixed seed. Rapid's flags or RAPID_* variables select a longer one:
//
//	go test -tags extended ./tests/e2e/lifecycle -run /sqlite -timeout 1h -rapid.checks 10000 -rapid.seed 42
//
// The seed fixes the operations, but not the goroutine schedule. Add -count to reproduce a failure with overlapping operations.
package lifecycle_test

import (
	"flag"
	"testing"
	"time"

	"github.com/rcrowley/go-metrics"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var timeout = flag.Duration("lifecycle.timeout", 30*time.Second, "how long to wait before a message counts as lost or stuck")

const defaultSequences, defaultSteps = 10, 12

// defaultRun is set unless a flag or a variable selects the seed or the number of sequences.
var defaultRun bool

var engines = []string{"sqlite", "postgres", "mariadb"}

func TestMain(m *testing.M) {
	flag.Parse()
	defaultRun = harness.RapidDefaults(defaultSequences, defaultSteps)
	metrics.UseNilMetrics = true // sarama's metrics start a goroutine that never ends
	databases.Main(m)
}

func TestLifecycleMatchesModel(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				newMachine(t, drawConfig(t), db, counts).run(t)
			})

			counts.require(t, append(requiredControls(), "poll", "a pause reaches its end")...)
		})
	}
}

// coverage counts operations by name, over all sequences of an engine.
type coverage map[string]int

// require fails the default run if it has left out an operation.
func (c coverage) require(t *testing.T, names ...string) {
	t.Logf("operations: %v", c)
	for _, name := range names {
		if defaultRun && c[name] == 0 {
			t.Errorf("the default run lacks the operation %q; change the weights or the default seed", name)
		}
	}
}
