//go:build extended

// Package invisible_test checks that operations which must be invisible do not change the result. It needs no model.
//
// The test draws a configuration and a sequence of steps (sequence_test.go), and runs the sequence twice (run_test.go).
// The plain run skips the invisible steps. The disturbed run executes them: it pauses, resumes, restarts, purges,
// resends messages with other metadata, changes Config.Service, and switches between InFlight 1 and parallel keys.
// Both runs must have the same effects, order, published messages, dead messages, hook commits and operator results.
// comparable_test.go states where they may differ, and why.
//
// The default run is short and has a fixed seed. Run these commands concurrently for a long one:
//
//	go test -tags extended ./tests/e2e/invisible -run /sqlite -timeout 1h -rapid.checks 10000 -rapid.seed 42
//	go run ./tests/services/run -- go test -tags extended ./tests/e2e/invisible -run '/(postgres|mariadb)' -timeout 1h -rapid.checks 1000 -rapid.seed 42
//
// The seed fixes the sequences, but not the goroutine schedule. Add -count to reproduce a race.
package invisible_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func TestF1_InvisibleOperationsDoNotChangeTheResult(t *testing.T) {
	for _, e := range engines {
		t.Run(e.name, func(t *testing.T) {
			harness.RapidDefaults(e.checks, 16)
			inBubble := startBubble(t, e)
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				s := drawSequence(t)
				var found []string
				inBubble(func(db *database) { found = differences(db, s) })
				if len(found) > 0 {
					t.Fatalf("%s\n%s", s, strings.Join(found, "\n"))
				}
			})
		})
	}
}

// differences runs a sequence twice, and describes every error and every difference between the results.
func differences(db *database, s *sequence) (found []string) {
	plain := execute(db, s, nil)
	if plain.err != nil {
		return []string{"plain run: " + plain.err.Error()}
	}

	disturbed := execute(db, s, plain)
	if disturbed.err != nil {
		return []string{"disturbed run: " + disturbed.err.Error()}
	}

	subjects := maps.Clone(plain.results)
	maps.Copy(subjects, disturbed.results)

	for _, subject := range slices.Sorted(maps.Keys(subjects)) {
		if a, b := plain.results[subject], disturbed.results[subject]; !slices.Equal(a, b) {
			found = append(found, fmt.Sprintf("%s: plain %q, disturbed %q", subject, a, b))
		}
	}

	return found
}
