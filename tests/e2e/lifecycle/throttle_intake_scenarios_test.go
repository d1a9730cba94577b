//go:build extended

package lifecycle_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A few random sequences can miss a rule, and they stop at the first violation.
func TestThrottleIntakeMatchesModelForEachRule(t *testing.T) {
	t.Parallel()

	do := func(name string) intakeStep { return intakeStep{name: name} }
	run := func(result runResult) intakeStep { return intakeStep{name: "run", result: result} }
	send := func(source, id, key, payload string) intakeStep {
		return intakeStep{name: "deliver", command: command{source, id, key, commandContent{payload: payload, tenant: id}}}
	}
	failing := func(step intakeStep) intakeStep { step.describe = runFails; return step }
	first := send(capture, "1", "k", "{}")
	sameKey := send(capture, "2", "k", "other")
	sameID := send(capture, "1", "k", "other")
	reusedID := send(capture, "1", "other", "other")
	accept := intakeStep{name: "accept", command: first.command}
	succeed := run(runSucceeds)
	fail := run(runFails)
	decline := run(runPermanent)
	binary := first
	binary.command.trace = binaryText
	otherStep := send(payout, "1", "k", "{}")
	otherStep.command.trace = "payout"

	type steps = []intakeStep

	plain := intakeConfig{}
	tenants := intakeConfig{SetsTenant: true}
	scenarios := map[string]struct {
		cfg   intakeConfig
		steps steps
	}{
		"reserved until processed":     {tenants, steps{first, sameID, sameKey, fail, sameID, sameKey, succeed, sameID, sameKey}},
		"reserved when canceled":       {tenants, steps{first, do("cancel"), sameID, sameKey}},
		"duplicate reserves nothing":   {plain, steps{first, sameKey, decline, sameKey}},
		"freed by a permanent error":   {tenants, steps{first, decline, sameID, decline, sameKey}},
		"freed by the last attempt":    {plain, steps{first, fail, fail, sameKey}},
		"freed by a swallowed error":   {plain, steps{first, run(runIgnored), sameKey}},
		"freed by the topic":           {intakeConfig{DeadLetterTopic: true}, steps{first, fail, first}},
		"freed by crashes":             {plain, steps{first, do("crash loop"), sameKey}},
		"freed by GiveUp":              {plain, steps{first, fail, do("give up"), sameKey}},
		"freed by GiveUpAll":           {plain, steps{first, fail, do("give up all"), sameKey}},
		"reserved by each replay":      {tenants, steps{first, decline, do("replay"), sameKey, decline, do("replay all"), sameKey, decline, do("edit"), sameKey}},
		"replay of a duplicate":        {tenants, steps{first, decline, sameKey, do("replay"), do("replay all"), succeed, do("edit")}},
		"bulk replay of one key":       {tenants, steps{first, decline, sameKey, decline, do("replay all")}},
		"hook in the intake first":     {tenants, steps{failing(first), failing(do("retry intake")), do("replay"), decline}},
		"hook in the target first":     {tenants, steps{first, decline, failing(sameKey), failing(do("retry intake"))}},
		"death after an intake retry":  {plain, steps{failing(first), do("retry intake"), decline, first}},
		"retry keeps its count":        {plain, steps{first, decline, failing(first), do("replay"), decline, failing(do("retry intake"))}},
		"reused compensated ID":        {plain, steps{first, decline, send(capture, "1", "other", "{}"), send(capture, "1", "", "other"), first}},
		"reused pending ID":            {tenants, steps{first, reusedID, reusedID, first, do("replay all")}},
		"reused processed ID":          {plain, steps{first, succeed, reusedID, sameID}},
		"reused dead ID":               {tenants, steps{first, decline, reusedID, decline, do("replay all")}},
		"reused ID that fails first":   {plain, steps{first, decline, failing(reusedID), do("retry intake")}},
		"reused ID of an accepted one": {plain, steps{accept, decline, reusedID}},
		"reused ID with a taken key":   {plain, steps{first, send(capture, "2", "other", "{}"), reusedID}},
		"freed by a discard":           {plain, steps{first, decline, do("discard"), first}},
		"colliding ID":                 {plain, steps{first, send(payout, "1", "", "other"), do("prefix"), send(payout, "1", "", "other")}},
		"colliding key":                {plain, steps{first, send(payout, "2", "k", "{}"), do("prefix"), send(payout, "2", "k", "{}")}},
		"colliding dead ID":            {plain, steps{first, decline, send(payout, "1", "k", "other")}},
		"colliding canceled tombstone": {plain, steps{send(capture, "1", "k", "nil"), do("cancel"), send(payout, "1", "k", "other")}},
		"replay after a prefixed copy": {plain, steps{send(payout, "1", "k", "{}"), decline, do("prefix"), do("redeliver"), succeed, do("replay")}},
		"colliding accepted ID":        {plain, steps{accept, succeed, sameID}},
		"other step with a dead ID":    {plain, steps{first, decline, otherStep}},
		"other step":                   {plain, steps{first, otherStep, otherStep, succeed, otherStep}},
		"identical content":            {plain, steps{first, do("fan out")}},
		"identical dead content":       {tenants, steps{first, decline, do("fan out")}},
		"private key":                  {tenants, steps{first, send(payout, "2", "k", "other")}},
		"nil and empty payloads":       {plain, steps{send(capture, "1", "", "nil"), send(capture, "2", "", ""), decline, do("replay all")}},
		"binary metadata":              {plain, steps{binary, decline, do("edit")}},
	}

	db := newDatabase(newThrottleDatabase(t, "sqlite"))
	for i, name := range slices.Sorted(maps.Keys(scenarios)) {
		t.Run(name, func(t *testing.T) {
			s := scenarios[name]
			s.cfg.Intake = intakeModes[i%len(intakeModes)]
			check := func(cfg intakeConfig) {
				require.NoError(t, runIntakes(t.Context(), db, cfg, coverage{}, s.steps...))

				if strings.HasPrefix(name, "reused") {
					cfg.AcceptsReuse = true
					require.NoError(t, runIntakes(t.Context(), db, cfg, coverage{}, s.steps...))
				}
			}

			check(s.cfg)

			// After a dead hook, the ID and the key stay in use until the dead letter is replayed or discarded.
			if slices.ContainsFunc(s.steps, func(step intakeStep) bool { return step.result == runPermanent }) || strings.HasPrefix(name, "freed") {
				s.cfg.WithoutHook = true
				check(s.cfg)
			}
		})
	}
}
