package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestB7_InboxListAndShow(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 2)
	e.deadInbox(t, "mailing", 1)
	require.Len(t, seqs(e.json(t, "inbox", "list")), 3)
	require.Len(t, seqs(e.json(t, "inbox", "list", "--consumer", "billing")), 2)
	require.Len(t, seqs(e.json(t, "inbox", "list", "--topic", "orders", "--error", "in mailing")), 1)
	require.Empty(t, seqs(e.json(t, "inbox", "list", "--older-than", "1h")))
	require.Contains(t, e.ok(t, "inbox", "list"), "billing-1")
	require.Equal(t, exitUsage, e.run(t, "inbox", "list", "--state", "gone").code)

	row := e.json(t, "inbox", "show", "1")
	require.Equal(t, "billing", row["consumer"])
	require.Equal(t, map[string]any{"k": "v"}, row["metadata"])
	require.NotContains(t, row, "payload")
	require.NotContains(t, e.ok(t, "inbox", "show", "1"), "secret body")
	require.Contains(t, e.ok(t, "inbox", "show", "1", "--payload"), "secret body")
	require.Equal(t, exitFailed, e.run(t, "inbox", "show", "99").code)
}

// "--state failing" lists messages that have failed but are not dead.
func TestB6_InboxListsFailing(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for range 2 {
			_, err := inboxtest.Protocol(db.Inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "m", Topic: "orders", Error: "no luck"})
			require.NoError(t, err)
		}
	})

	list := e.json(t, "inbox", "list", "--state", "failing")["messages"].([]any)
	require.Len(t, list, 1)
	require.InDelta(t, 2, list[0].(map[string]any)["attempts"], 0)
	require.Contains(t, e.ok(t, "inbox", "list", "--state", "failing"), "no luck")
	require.Empty(t, seqs(e.json(t, "inbox", "list")))
}

// Replay and discard ask for confirmation, and change only the selected messages.
func TestB7_InboxReplayAndDiscard(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 3)
	e.deadInbox(t, "mailing", 2)
	r := e.run(t, "inbox", "replay", "--consumer", "billing")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "replay 3 dead messages")
	require.Len(t, seqs(e.json(t, "inbox", "list")), 5)

	require.Equal(t, map[string]any{"asked": 3.0, "changed": 3.0}, e.json(t, "inbox", "replay", "--yes", "--consumer", "billing"))
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "inbox", "discard", "--yes", seqs(e.json(t, "inbox", "list"))[0]))
	require.Len(t, seqs(e.json(t, "inbox", "list")), 1)

	counts := e.json(t, "stats", "--consumer", "billing", "--consumer", "mailing")["inbox"].([]any)
	require.Equal(t, []any{
		map[string]any{"consumer": "billing", "accepted": 3.0, "leased": 0.0, "dead": 0.0, "waiting": 0.0},
		map[string]any{"consumer": "mailing", "accepted": 0.0, "leased": 0.0, "dead": 1.0, "waiting": 0.0},
	}, counts)

	require.Equal(t, counts, e.json(t, "stats")["inbox"], "every consumer, unless some are named")
	require.Contains(t, e.ok(t, "stats", "--consumer", "billing"), "\nbilling ")
}

// Retrying messages are listed with their due time. They can be shown, retried immediately or given up.
func TestB7_InboxRetryAndGiveUp(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for _, id := range []string{"a", "b", "c"} {
			_, _, err := inboxtest.Protocol(db.Inbox).Postpone(t.Context(), delivery.Postponed{
				Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", Payload: []byte("secret body"), Error: "503 of " + id,
			}, func(int) time.Duration { return time.Hour })
			require.NoError(t, err)
		}
	})

	waiting := func() []any { return e.json(t, "inbox", "list", "--state", "waiting")["messages"].([]any) }
	require.Len(t, waiting(), 3)

	first := waiting()[0].(map[string]any)
	next, err := time.Parse(time.RFC3339, first["next_try_at"].(string))
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(time.Hour), next, time.Minute)
	require.Contains(t, e.ok(t, "inbox", "list", "--state", "waiting"), "503 of b")

	none := e.run(t, "inbox", "list", "--json")
	require.Equal(t, exitOK, none.code)
	require.JSONEq(t, `{"messages": []}`, none.stdout)
	require.Contains(t, none.stderr, "--state retrying", "that none is dead does not mean that none has failed")
	require.Regexp(t, `(?m)^billing +0 +0 +0 +3`, e.ok(t, "stats"))

	number := fmt.Sprint(first["seq"])
	require.Equal(t, "waiting", e.json(t, "inbox", "show", number)["state"])
	require.Contains(t, e.ok(t, "inbox", "show", number, "--payload"), "secret body")

	require.Contains(t, e.run(t, "inbox", "replay", "--yes", number).stderr, "is retrying, not dead")
	require.Equal(t, exitUsage, e.run(t, "inbox", "give-up", number).code, "nobody has confirmed it")
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "inbox", "give-up", "--yes", number))
	require.Len(t, seqs(e.json(t, "inbox", "list")), 1)
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "inbox", "retry", "--yes", "--error", "503 of b"))

	due, err := time.Parse(time.RFC3339, waiting()[0].(map[string]any)["next_try_at"].(string))
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), due, time.Minute)
	require.Len(t, waiting(), 2)
	require.Equal(t, exitFailed, e.run(t, "inbox", "retry", "--yes", number).code, "it is dead")
}

func TestB7_GiveUpNamesMessagesThatNeverFailed(t *testing.T) {
	e := inboxInEveryState(t)
	for _, selection := range []string{"--consumer=billing", "6"} {
		require.Contains(t, e.run(t, "inbox", "give-up", selection).stderr, "not retrying: 1 blocked message (number 6)")
	}

	require.NotContains(t, e.run(t, "inbox", "give-up", "5").stderr, "not retrying")

	// A replayed message starts without failed attempts.
	e.ok(t, "inbox", "give-up", "5", "--yes")
	e.ok(t, "inbox", "replay", "5", "--yes")
	waiting := seqs(e.json(t, "inbox", "list", "--state", "waiting"))
	require.Len(t, waiting, 2)
	require.Contains(t, e.run(t, "inbox", "give-up", "--all").stderr, "not retrying: 1 pending and 1 blocked messages")
	require.Equal(t, exitFailed, e.run(t, "inbox", "give-up", waiting[1], "--failed", "--yes").code)
}

func TestB7_InboxChangesMentionPolling(t *testing.T) {
	e := inboxInEveryState(t)
	for _, command := range []string{"retry", "give-up", "replay"} {
		require.Contains(t, e.run(t, "inbox", command, "5", "--yes").stderr, "notices the change within about 5 seconds", command)
	}
}
