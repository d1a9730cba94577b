package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

func TestF9_Forget(t *testing.T) {
	e := migrated(t)
	e["USER"] = "alice"
	e.exec(t, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('shop/timeline', 'a'), ('shop/timeline', 'b'), ('timeline', 'a'), ('mail', 'a')`)
	e.use(t, func(db *database.DB) {
		h := activity.Heartbeat{ID: "1", Host: "replica-1", Consumers: []string{"shop/timeline"}}
		require.NoError(t, activity.NewHeartbeatTable(db.Inbox.UnitOfWork()).Write(t.Context(), h, false))
	})

	e.expect(t, "inbox forget -y", exitUsage, "exactly one consumer")
	r := e.expect(t, "inbox forget shop/timeline", exitUsage, "--yes is required", `processed messages of consumer "shop/timeline"`)
	require.NotContains(t, r.stderr, "audit:")
	e.expect(t, "inbox forget shop/timeline -y", exitFailed, "replica-1", "pause it", "count=0")
	e.expect(t, "inbox forget shop/timelin -y", exitOK, "WARNING", `Did you mean "shop/timeline"`, "0 messages")
	e.expect(t, "inbox forget timeline -y", exitOK, `does not delete the records of "shop/timeline"`, "1 message of")

	e.ok(t, "inbox", "pause", "shop/timeline", "-y")
	e.exec(t, "UPDATE inbox_schema_pauses SET paused_at = paused_at - 60000000")
	r = e.expect(t, "inbox forget shop/timeline -y", exitOK, `2 messages of consumer "shop/timeline" forgotten`,
		`audit: user="alice" action="inbox forget" target="shop/timeline" count=2`)
	require.NotContains(t, r.stderr, "WARNING")

	require.Equal(t, map[string]any{"consumer": "mial", "forgotten": 0.0, "unknown": true, "suggestions": []any{"mail"}}, e.json(t, "inbox", "forget", "mial", "-y"))
	require.Equal(t, map[string]any{"consumer": "mail", "forgotten": 1.0}, e.json(t, "inbox", "forget", "mail", "-y"))
}

func TestF9_ErasureWithoutStoredDataOutlastsForget(t *testing.T) {
	e := migrated(t)
	e.exec(t, `INSERT INTO inbox_messages (consumer, message_id, tenant_id) VALUES ('timeline', 'a', 'acme'), ('timeline', 'b', ''), ('timeline', 'c', '')`)
	e.expect(t, "erase --id c --dry-run", exitOK, "no data to erase")
	e.expect(t, "erase --id c", exitUsage, "--yes is required")
	e.expect(t, "erase --tenant acme -y", exitOK, "a rebuild skips them", `action="erase"`)
	e.expect(t, "erase --id b -y", exitOK, "a rebuild skips them", `action="erase"`)
	e.expect(t, "inbox forget timeline -y", exitOK, "1 message of")

	for _, id := range []string{"a", "b"} {
		e.expect(t, "find "+id, exitOK, "erased")
	}
}

func TestF9_ForgetCountsStoredMessages(t *testing.T) {
	e := inboxInEveryState(t)
	e.exec(t, "UPDATE inbox_stored SET lease_until = 1 WHERE state = 'leased'")
	e.deadInbox(t, "Bob's mail", 2)

	for flags, code := range map[string]int{"": exitUsage, "-y": exitOK, "-y --json": exitOK} {
		before, after, _ := strings.Cut(e.expect(t, "inbox forget billing "+flags, code).stderr, "This will")
		for _, text := range []string{
			"1 dead message,", "2 retrying, blocked, paused", "2 pending or scheduled", "1 running message,",
			"inbox give-up --consumer billing\n", "inbox discard --consumer billing\n", "no OnDead hook", "Kafka", "Do not cancel",
		} {
			require.Contains(t, before, text)
		}

		require.NotContains(t, after, "WARNING")
	}

	require.Equal(t, map[string]any{"consumer": "billing", "dead": 1.0, "waiting": 2.0, "accepted": 2.0, "leased": 1.0},
		e.json(t, "inbox", "forget", "billing", "-y")["stored"])

	r := e.run(t, "inbox", "forget", "Bob's mail")
	require.Contains(t, r.stderr, `discard --consumer 'Bob'\''s mail'`)
	require.NotContains(t, r.stderr, "give-up")
}

// yesAfter answers a prompt after it has called the function.
type yesAfter func()

func (f yesAfter) Read(p []byte) (int, error) {
	f()
	return copy(p, "yes\n"), io.EOF
}

func TestF9_ForgetReportsAMessageThatDiesDuringThePrompt(t *testing.T) {
	e := migrated(t)
	var stderr bytes.Buffer
	app := &cli.App{
		Stdin: yesAfter(func() { e.deadInbox(t, "billing", 1) }), StdinIsTerminal: true, Stdout: io.Discard, Stderr: &stderr,
		Getenv: func(name string) string { return e[name] },
	}
	require.Equal(t, exitOK, run(t.Context(), app, []string{"inbox", "forget", "billing"}))
	require.Contains(t, stderr.String(), "1 dead message")
}
