// Package lifecycle_test checks the message lifecycle against a reference model, through the public API.
//
// Each sequence draws a configuration (config_test.go) and a list of operations (operations_test.go). After each operation the
// test waits until the system is idle and checks the invariants (model_test.go).
//
// The default run is short and has a fixed seed. Rapid's flags or RAPID_* variables select a longer one:
//
//	go test ./tests/e2e/lifecycle -run /sqlite -timeout 1h -rapid.checks 10000 -rapid.seed 7
//
// The seed fixes the operations, but not the goroutine schedule. Add -count to reproduce a failure with overlapping operations.
package lifecycle_test

import (
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

var timeout = flag.Duration("lifecycle.timeout", 30*time.Second, "how long to wait before a message counts as lost or stuck")

func TestMain(m *testing.M) {
	flag.Parse()
	defaults := map[string]string{"checks": "10", "steps": "12", "seed": "1", "nofailfile": "true"}
	if testing.Short() { // rapid then divides checks by 5 and steps by 2
		defaults["checks"], defaults["steps"] = "50", "24"
	}
	flag.Visit(func(f *flag.Flag) { delete(defaults, strings.TrimPrefix(f.Name, "rapid.")) })
	for name, value := range defaults {
		if _, set := os.LookupEnv("RAPID_" + strings.ToUpper(name)); set {
			continue
		}
		if err := flag.Set("rapid."+name, value); err != nil {
			panic(err)
		}
	}
	servicetest.VerifyTestMain(m)
}

func TestLifecycleMatchesModel(t *testing.T) {
	for _, engine := range []string{"memory", "sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			rapid.Check(withoutDrawLog{t}, func(t *rapid.T) {
				m := newMachine(t, db)
				t.Repeat(map[string]func(*rapid.T){"step": m.step})
				m.drain()
			})
		})
	}
}

// withoutDrawLog drops rapid's log of drawn values, because a failure includes a more readable history.
type withoutDrawLog struct{ *testing.T }

func (t withoutDrawLog) Logf(format string, args ...any) {
	if !strings.HasPrefix(format, "[rapid] draw") {
		t.T.Logf(format, args...)
	}
}
