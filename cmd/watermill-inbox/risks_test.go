package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

const (
	compensatedRisk = "may repeat what the hook has undone"
	succeededRisk   = "repeats its remote calls"
)

// withOutcomes returns a database with four dead messages. Number 1 has only failed, 2 is compensated, 3 has succeeded,
// and 4 has both outcomes.
func withOutcomes(t *testing.T) environment {
	e := migrated(t)
	e.deadInbox(t, "billing", 4)
	e.recordOutcome(t, "billing-1", inboxtest.Outcome{Compensated: true})
	e.recordOutcome(t, "billing-2", inboxtest.Outcome{Succeeded: true})
	e.recordOutcome(t, "billing-3", inboxtest.Outcome{Compensated: true, Succeeded: true})
	return e
}

func (e environment) recordOutcome(t *testing.T, id string, outcome inboxtest.Outcome) {
	t.Helper()
	e.use(t, func(db *database.DB) { outcome.Record(t, db.DB, "billing", id) })
}

func TestB7_OutputMarksTheOutcomeOfDeadMessages(t *testing.T) {
	e := withOutcomes(t)

	t.Run("text", func(t *testing.T) {
		assert.Regexp(t, `OUTCOME .*\n.* - .*\n.* compensated .*\n.* succeeded .*\n.* compensated,succeeded `, e.ok(t, "inbox", "list"))
		assert.Regexp(t, `\n1 +dead .*\n2 +dead,compensated .*\n3 +dead,succeeded `, e.ok(t, "inbox", "list", "--state", "any"))

		assert.NotContains(t, e.ok(t, "inbox", "show", "1"), "outcome")
		e.expect(t, "inbox show 4", exitOK, "outcome:", compensatedRisk, succeededRisk)
		e.expect(t, "find billing-1", exitOK, "it was compensated")
		e.expect(t, "find billing-2", exitOK, "its handler has succeeded")
	})

	t.Run("JSON", func(t *testing.T) {
		dead := e.json(t, "inbox", "list")["messages"].([]any)
		stored := e.json(t, "inbox", "list", "--state", "any")["messages"].([]any)

		for i, want := range []struct {
			seq, id                string
			compensated, succeeded any
		}{
			{seq: "1", id: "billing-0"},
			{seq: "2", id: "billing-1", compensated: true},
			{seq: "3", id: "billing-2", succeeded: true},
			{seq: "4", id: "billing-3", compensated: true, succeeded: true},
		} {
			found := e.json(t, "find", want.id)["findings"].([]any)
			for _, got := range []any{dead[i], stored[i], found[0], e.json(t, "inbox", "show", want.seq)} {
				assert.Equal(t, want.compensated, got.(map[string]any)["compensated"], got)
				assert.Equal(t, want.succeeded, got.(map[string]any)["succeeded"], got)
			}
		}
	})
}

func TestB7_ReplayByFilterSkipsOutcomesUntilIncluded(t *testing.T) {
	e := withOutcomes(t)
	e.reused(t, "paid", 1)
	stillDead := func() []string { return seqs(e.json(t, "inbox", "list")) }

	e.expect(t, "inbox replay --all -y", exitOK,
		"Skipping 2 dead messages (numbers 2, 4) marked as compensated", "add --include-compensated",
		"Skipping 2 dead messages (numbers 3, 4) marked as succeeded", "add --include-succeeded",
		"1 of 1 message replayed, and 4 messages skipped")
	require.Equal(t, []string{"2", "3", "4", "5"}, stillDead())

	r := e.expect(t, "inbox replay --consumer billing --include-compensated -y", exitOK,
		"WARNING: this replays 1 dead message (number 2) marked as compensated", "add --include-succeeded")
	require.NotContains(t, r.stderr, "add --include-compensated")
	require.Equal(t, []string{"3", "4", "5"}, stillDead())

	result := e.json(t, "inbox", "replay", "--all", "--include-compensated", "--include-succeeded", "-y")
	require.Equal(t, map[string]any{"asked": 2.0, "changed": 2.0, "skipped": 1.0}, result)
	require.Equal(t, []string{"5"}, stillDead(), "no flag includes a reused- row")
}

func TestB7_IncludeFlagSelectsNothing(t *testing.T) {
	withOutcomes(t).expect(t, "inbox replay --include-compensated -y", exitUsage, "no messages selected")
}

func TestB7_ReplayByNumberSaysWhatItWouldRepeat(t *testing.T) {
	e := withOutcomes(t)

	for command, risks := range map[string][]string{
		"inbox replay 2":                         {compensatedRisk},
		"inbox edit 3 --metadata k=v --by alice": {succeededRisk},
		"inbox replay 4":                         {compensatedRisk, succeededRisk},
	} {
		e.expect(t, command, exitUsage, risks...)
		e.expect(t, command+" -y", exitOK, "WARNING", "1 of 1 message")
	}

	require.NotContains(t, e.expect(t, "inbox replay 1 -y", exitOK).stderr, "WARNING")
}

// A duplicate can run and die while the prompt is open. Its dead letter then keeps the selected number.
func TestB7_ReplayByFilterSkipsAMessageThatIsCompensatedDuringThePrompt(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 2)

	var stdout, stderr bytes.Buffer
	app := &cli.App{
		Stdin:           answerAfter(func() { e.recordOutcome(t, "billing-0", inboxtest.Outcome{Compensated: true}) }),
		StdinIsTerminal: true,
		Stdout:          &stdout,
		Stderr:          &stderr,
		Getenv:          func(name string) string { return e[name] },
	}
	require.Equal(t, exitOK, run(t.Context(), app, []string{"inbox", "replay", "--all"}), stderr.String())

	assert.Contains(t, stdout.String(), "1 of 1 message replayed, and 1 message skipped")
	assert.Contains(t, stderr.String(), "Skipping 1 dead message (number 1) marked as compensated")
	assert.NotContains(t, stderr.String(), "Another process")
	assert.Equal(t, []string{"1"}, seqs(e.json(t, "inbox", "list")))
}

func TestCancelSaysThatTheHandlerHasSucceeded(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Error: "shutdown"}
		_, _, err := inboxtest.Protocol(db.Inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
	})
	e.recordOutcome(t, "m", inboxtest.Outcome{Succeeded: true})

	e.expect(t, "inbox cancel 1 -y", exitFailed, "too late, because its handler has already succeeded", "0 of 1 message canceled")

	result := decode(t, e.expect(t, "inbox cancel 1 -y --json", exitFailed).stdout)
	message := result["messages"].([]any)[0].(map[string]any)
	assert.Equal(t, false, message["in_time"])
	assert.Equal(t, true, message["succeeded"])
}
