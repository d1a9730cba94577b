//go:build extended

package lifecycle_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

type throttleConfig struct {
	Mode                           router.Mode
	Intake                         string // see intakeModes
	Replicas, Workers, MaxAttempts int
	Total                          throttle.Rule
	Tenants                        map[string]throttle.Rule // by the name without its number
	ClaimDelay                     time.Duration            // between a claim's count of running messages and its leases
}

func (c throttleConfig) ruleOf(tenant string) throttle.Rule {
	return c.Tenants[strings.TrimRight(tenant, "0123456789")]
}

// Each sequence runs all operations in a random order, while several routers handle messages. Rates need real time,
// so the default run has only one sequence per engine and mode.
func TestThrottleMatchesModel(t *testing.T) {
	t.Parallel()

	modes := []router.Mode{router.Transactional, router.Leased}
	configs := rapid.Custom(drawThrottleConfig)
	sequences := rapid.Custom(drawThrottleSteps)
	for i, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := newThrottleDatabase(t, engine)
			ctx := t.Context()
			check := func(t require.TestingT, mode router.Mode, cfg throttleConfig, steps []throttleStep) {
				cfg.Mode = mode
				require.NoError(t, db.Clear())
				require.NoError(t, runThrottled(ctx, db, cfg, steps...))
			}

			if !defaultRun {
				rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) { check(t, pick(t, modes...), drawThrottleConfig(t), drawThrottleSteps(t)) })
				return
			}

			for j, mode := range modes {
				seed := i*len(modes) + j
				check(t, mode, configs.Example(seed), sequences.Example(seed))
			}
		})
	}
}

// In a random sequence, another limit or a slow database can hide a broken limit.
func TestThrottleMatchesModelAtEachLimit(t *testing.T) {
	t.Parallel()

	db := newThrottleDatabase(t, "sqlite")
	step := throttleStep{name: "accept", jobs: []job{{work: 100 * time.Millisecond}}, starts: 1}
	retry := throttleStep{name: "accept", jobs: []job{{work: 100 * time.Millisecond, retry: true}}, starts: 1}
	for _, rule := range []throttle.Rule{{Running: 1}, {Starts: 5, Burst: 1}} {
		for _, cfg := range []throttleConfig{{Total: rule}, {Tenants: map[string]throttle.Rule{"": rule}}} {
			cfg.Mode = router.Leased
			cfg.Replicas = 2
			require.NoError(t, db.Clear())
			require.NoError(t, runThrottled(t.Context(), db, cfg, retry, step, step))
		}
	}
}

// Reschedule waits for the handler's transaction, and then competes with the transaction that records the failure.
func TestThrottleRecordsFailureDuringReschedule(t *testing.T) {
	t.Parallel()

	// After its first ack, a subscriber no longer records starts in a separate transaction.
	steps := []throttleStep{{name: "accept", jobs: []job{{}}, starts: 1}}
	for i := range 5 {
		steps = append(steps,
			throttleStep{name: "accept", jobs: []job{{work: 30 * time.Millisecond, failures: 1, permanent: true}}, starts: 1},
			throttleStep{name: "postpone", choice: i})
	}

	cfg := throttleConfig{Mode: router.Transactional, Replicas: 1}
	require.NoError(t, runThrottled(t.Context(), newThrottleDatabase(t, "sqlite"), cfg, steps...))
}

func drawThrottleSteps(t *rapid.T) []throttleStep {
	steps := []throttleStep{{name: "accept", jobs: drawJobs(t, 7)}, {name: "accept", jobs: drawJobs(t, 7), intake: true, starts: index(t, 6)}}
	for _, name := range drawDistinct(t, slices.Sorted(maps.Keys(throttleOperations)), len(throttleOperations)) {
		step := throttleStep{name: name, choice: index(t, 60), jobs: drawJobs(t, 5), intake: oneIn(t, 3), starts: index(t, 3)}
		steps = append(steps, step)
		if name == "drain" { // the remaining operations need messages
			steps = append(steps, throttleStep{name: "accept", jobs: step.jobs, intake: step.intake})
		}
	}

	return steps
}

func drawThrottleConfig(t *rapid.T) throttleConfig {
	return throttleConfig{
		Replicas: pick(t, 2, 3), Workers: pick(t, 0, 1, 3), MaxAttempts: pick(t, 2, 3),
		Total:      drawRule(t, 2),
		Tenants:    map[string]throttle.Rule{"": drawRule(t, 1), "a": drawRule(t, 1), "b": drawRule(t, 1)},
		ClaimDelay: pick(t, 0, time.Millisecond),
		Intake:     pick(t, intakeModes...),
	}
}

func drawRule(t *rapid.T, scale int) throttle.Rule {
	rule := pick(t, throttle.Rule{}, throttle.Rule{Starts: 30 * scale}, throttle.Rule{Starts: 5 * scale, Per: 100 * time.Millisecond})
	if rule.Starts > 0 {
		rule.Burst = index(t, 3)
	}
	rule.Running = index(t, 2+scale)
	return rule
}

func drawJobs(t *rapid.T, n int) (jobs []job) {
	for range n {
		j := job{
			tenant: pick(t, "", "a", "a", "b"), key: pick(t, "", "", "k1", "k2"), work: pick[time.Duration](t, 0, 3, 10, 25) * time.Millisecond,
			failures: pick(t, 0, 0, 0, 0, 0, 1, 1, 3), permanent: oneIn(t, 3), scheduled: oneIn(t, 10),
		}

		j.retry = j.key == "" && !j.scheduled && oneIn(t, 3)
		j.backdated = oneIn(t, 4)
		jobs = append(jobs, j)
	}

	return jobs
}
