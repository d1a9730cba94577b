//go:build extended

// Package middlewares_test checks what the application's middlewares see. They run only when the handler is meant to
// run. They see a success only if the message is processed, is a duplicate, or one of them chose to drop it.
//
// The test draws a stack of middlewares and a sequence of steps (sequence_test.go), and executes it in virtual time
// (system_test.go). Observers between the middlewares record a history (observers_test.go), which must follow the
// rules in rules_test.go.
//
// The default run is short and has a fixed seed. For a long run:
//
//	go test -tags extended ./tests/e2e/middlewares -timeout 1h -rapid.checks 5000 -rapid.seed 42
//
// The seed fixes the sequences, but not the goroutine schedule. Add -count to reproduce a race.
package middlewares_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func TestA28_MiddlewaresSeeOnlyTheTruth(t *testing.T) {
	reached, defaultRun := checkSequences(t, 120)

	for _, s := range situations {
		t.Logf("%4d sequences: %s", reached[s.name], s.name)
		if defaultRun {
			assert.Positive(t, reached[s.name], "the default run does not reach this situation: %s", s.name)
		}
	}
}

// The outage opens the breaker, and the audit's failure opens it again. It then rejects the immediate retry.
func TestA28_OpenBreakerHidesNoFailureAfterTheCommit(t *testing.T) {
	s := sequence{
		Stack: []string{"CircuitBreaker", "Timeout", "audit"}, Key: "none", Ordering: "none", Tries: 2,
		steps: []step{
			{op: storeDown},
			{op: send, quirk: "unauditable", duration: 15 * time.Second},
			{op: storeUp, duration: time.Minute},
		},
	}

	setRapidDefault(t, "nofailfile", true)
	setRapidDefault(t, "checks", 5)
	rapid.Check(t, func(rt *rapid.T) {
		rapid.SyncTest(rt, func(rt *rapid.T) {
			h := execute(t, rt, s)

			require.Empty(rt, violations(s, h))
			require.Len(rt, h.of(died).before(h.steps("recovery")[0]), 1)
			require.Less(rt, len(h.of(unaudited)), 3, "the delivery must not repeat until the outage is forgotten")
		})
	})
}

// checkSequences returns the number of sequences that reached each situation.
func checkSequences(t *testing.T, sequences int) (reached map[string]int, defaultRun bool) {
	if testing.Short() { // rapid then divides by this factor
		sequences *= 5
	}

	setRapidDefault(t, "nofailfile", true)
	defaultSeed := setRapidDefault(t, "seed", 7)
	defaultRun = setRapidDefault(t, "checks", sequences) && defaultSeed

	reached = map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		s := sequenceGenerator.Draw(rt, "sequence")
		rapid.SyncTest(rt, func(rt *rapid.T) {
			h := execute(t, rt, s)
			if found := violations(s, h); len(found) > 0 {
				rules := slices.Sorted(maps.Keys(found))
				rt.Logf("history:\n%s", h)
				for _, rule := range rules {
					rt.Logf("%s: %v", rule, found[rule])
				}
				rt.Fatal(strings.Join(rules, "; ")) // without times, which vary between runs
			}

			for _, situation := range situations {
				if situation.reached(s, h) {
					reached[situation.name]++
				}
			}
		})
	})

	return reached, defaultRun
}

// setRapidDefault sets a flag of rapid unless the user has set it.
func setRapidDefault(t *testing.T, name string, value any) (applied bool) {
	chosen := os.Getenv("RAPID_"+strings.ToUpper(name)) != ""
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "rapid."+name })
	if !chosen {
		require.NoError(t, flag.Lookup("rapid."+name).Value.Set(fmt.Sprint(value)))
	}
	return !chosen
}
