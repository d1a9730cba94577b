// Package lifecycle_test checks the message lifecycle against a reference model, through the public API.
//
// Each sequence draws a configuration (config_test.go) and a list of operations (operations_test.go, controls_test.go). After each
// operation the test waits until the system is idle and checks the invariants (model_test.go).
//
// The default run is short and has a fixed seed. Rapid's flags or RAPID_* variables select a longer one:
//
//	go test ./tests/e2e/lifecycle -run /sqlite -timeout 1h -rapid.checks 10000 -rapid.seed 42
//
// The seed fixes the operations, but not the goroutine schedule. Add -count to reproduce a failure with overlapping operations.
package lifecycle_test

import (
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rcrowley/go-metrics"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

var timeout = flag.Duration("lifecycle.timeout", 30*time.Second, "how long to wait before a message counts as lost or stuck")

// defaultRun is set unless a flag or a variable selects the seed or the number of sequences.
var defaultRun bool

var engines = []string{"memory", "sqlite", "postgres", "mariadb"}

func TestMain(m *testing.M) {
	flag.Parse()
	defaults := map[string]string{"checks": "10", "steps": "12", "seed": "7", "nofailfile": "true"}
	if testing.Short() { // rapid then divides checks by 5 and steps by 2
		defaults["checks"], defaults["steps"] = "50", "24"
	}
	flag.Visit(func(f *flag.Flag) { delete(defaults, strings.TrimPrefix(f.Name, "rapid.")) })
	defaultRun = defaults["checks"] != "" && defaults["seed"] != "" && os.Getenv("RAPID_CHECKS")+os.Getenv("RAPID_SEED") == ""
	for name, value := range defaults {
		if _, set := os.LookupEnv("RAPID_" + strings.ToUpper(name)); set {
			continue
		}
		if err := flag.Set("rapid."+name, value); err != nil {
			panic(err)
		}
	}
	metrics.UseNilMetrics = true // sarama's metrics start a goroutine that never ends
	servicetest.VerifyTestMain(m)
}

func TestLifecycleMatchesModel(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db, counts := openDatabase(t, engine), coverage{}
			rapid.Check(withoutDrawLog{t}, func(t *rapid.T) {
				newMachine(t, drawConfig(t), db, counts).run(t)
			})
			required := requiredControls()
			if db != nil {
				required = append(required, "poll")
			}
			counts.require(t, required...)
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

// withoutDrawLog drops rapid's log of drawn values, because a failure includes a more readable history.
type withoutDrawLog struct{ *testing.T }

func (t withoutDrawLog) Logf(format string, args ...any) {
	if !strings.HasPrefix(format, "[rapid] draw") {
		t.T.Logf(format, args...)
	}
}
