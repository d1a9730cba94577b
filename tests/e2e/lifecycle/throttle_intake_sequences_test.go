//go:build extended

package lifecycle_test

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const binaryText = "\x00\xff"

type intakeConfig struct {
	Intake          string      // see intakeModes
	Mode            router.Mode // of the throttled handler
	SetsTenant      bool        // describe takes the tenant from the metadata
	DeadLetterTopic bool        // for the throttled handler
	Access          intakeAccess
	WithoutHook     bool
	AcceptsReuse    bool // AcceptWarnings lists message_id_reused
}

// The default run has one sequence per engine. Its seeds cover all intake modes.
func TestThrottleIntakeMatchesModel(t *testing.T) {
	t.Parallel()

	configs := rapid.Custom(drawIntakeConfig)
	sequences := rapid.Custom(drawIntakeSteps)
	for engine, seed := range map[string]int{"sqlite": 27, "postgres": 32, "mariadb": 25} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := newDatabase(newThrottleDatabase(t, engine))
			ctx := t.Context()
			counts := coverage{}
			check := func(t require.TestingT, mode string, cfg intakeConfig, steps []intakeStep) {
				cfg.Intake = mode
				if mode == "leased" { // the handler has no transaction
					cfg.Access = noAccess
				}

				require.NoError(t, runIntakes(ctx, db, cfg, counts, steps...))
			}

			if !defaultRun {
				rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) { check(t, pick(t, intakeModes...), drawIntakeConfig(t), drawIntakeSteps(t)) })
				return
			}

			check(t, intakeModes[seed%len(intakeModes)], configs.Example(seed), sequences.Example(seed))

			counts["conflict"] = counts["conflict in the intake"] + counts["conflict in the target"]
			counts.require(t, "duplicate in the intake", "conflict", "second death", "retry intake", "dead after crashes")
		})
	}
}

func drawIntakeConfig(t *rapid.T) intakeConfig {
	return intakeConfig{
		Mode:            pick(t, router.Transactional, router.Leased),
		SetsTenant:      oneIn(t, 2),
		DeadLetterTopic: oneIn(t, 4),
		Access:          pick(t, noAccess, readsInDescribe, writesBefore, writesAfter, writesInDescribe),
		WithoutHook:     oneIn(t, 3),
		AcceptsReuse:    oneIn(t, 4),
	}
}

func drawIntakeSteps(t *rapid.T) (steps []intakeStep) {
	names := slices.Concat(
		slices.Sorted(maps.Keys(intakeOperations)),
		slices.Repeat([]string{"deliver", "deliver", "run"}, 8),
		slices.Repeat([]string{"redeliver", "replay", "retry intake"}, 3))

	for i, name := range drawDistinct(t, names, len(names)) {
		first := i / 12 // new IDs and keys replace those that finished messages reserve
		key := "k" + strconv.Itoa(first+index(t, 2))
		step := intakeStep{
			name: name, choice: index(t, 60),
			command: command{
				pick(t, capture, capture, payout), strconv.Itoa(2*first + index(t, 4)), pick(t, "", key, key, key),
				commandContent{pick(t, "{}", "{}", "{ }", "", "nil"), pick(t, "a", "a", "b"), pick(t, "", "", binaryText)},
			},
			result:   pick(t, runSucceeds, runFails, runFails, runFails, runPermanent, runIgnored),
			describe: pick(t, runSucceeds, runSucceeds, runSucceeds, runSucceeds, runSucceeds, runSucceeds, runFails, runPermanent),
		}

		if index(t, 32) > 0 { // lets rapid remove the step
			steps = append(steps, step)
		}
	}

	return steps
}
