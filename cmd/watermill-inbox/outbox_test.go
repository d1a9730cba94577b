package main

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Each filter narrows the list, and --json uses the documented field names.
func TestOutboxListFilters(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 3)
	e.deadOutbox(t, "bills", 2)
	require.Len(t, seqs(e.json(t, "outbox", "list")), 5)
	require.Len(t, seqs(e.json(t, "outbox", "list", "--topic", "bills")), 2)
	require.Len(t, seqs(e.json(t, "outbox", "list", "--state", "dead", "--error", "by orders")), 3)
	require.Empty(t, seqs(e.json(t, "outbox", "list", "--state", "pending")))
	require.Empty(t, seqs(e.json(t, "outbox", "list", "--older-than", "7d")))
	require.Len(t, seqs(e.json(t, "outbox", "list", "--after", "3", "--limit", "1")), 1)

	first := e.json(t, "outbox", "list", "--limit", "1")["messages"].([]any)[0].(map[string]any)
	for _, name := range []string{"seq", "state", "topic", "message_id", "due_at", "attempt", "rejections", "last_error", "finished_at"} {
		require.Contains(t, first, name)
	}

	require.NotContains(t, first, "payload")
	require.Contains(t, e.ok(t, "outbox", "list"), "orders-0")
	require.Equal(t, exitUsage, e.run(t, "outbox", "list", "--older-than", "x").code)
}

func TestD6_OutboxShowsPayloadOnlyOnRequest(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 1)

	for _, args := range [][]string{{"list"}, {"list", "--json"}, {"show", "1"}, {"show", "1", "--json"}} {
		require.NotContains(t, e.ok(t, append([]string{"outbox"}, args...)...), "secret body")
	}

	require.Contains(t, e.ok(t, "outbox", "show", "1", "--payload"), "secret body")
	require.Equal(t, "secret body", e.json(t, "outbox", "show", "1", "--payload")["payload"])
	require.Equal(t, exitFailed, e.run(t, "outbox", "show", "77").code)
	require.Equal(t, exitUsage, e.run(t, "outbox", "show", "x").code)
	require.Equal(t, exitUsage, e.run(t, "outbox", "show").code)
}

// The output omits empty fields, but not a text field whose value is "0".
func TestOutboxShowsTextThatIsZero(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "0", 1)
	out := e.ok(t, "outbox", "show", "1")
	require.Regexp(t, `(?m)^topic: +0$`, out)
	require.NotContains(t, out, "claims:")
	require.NotContains(t, out, "tenant:")
}

// Control characters and bidirectional overrides in a row never reach the terminal.
func TestD6_TextOfRowsIsCleaned(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 1)

	e.use(t, func(db *database.DB) {
		_, err := db.Exec(`UPDATE outbox_messages SET message_id = $1, last_error = $1, metadata = $2, payload = $3`,
			"a\x1b[2J\r\n\t\u202eb\u009b", `{"k\u001b":"v\u001b"}`, []byte("x\x1b]0;t\x07\ny"))
		require.NoError(t, err)
	})

	for _, args := range [][]string{{"list"}, {"show", "1"}, {"show", "1", "--payload"}} {
		out := e.ok(t, append([]string{"outbox"}, args...)...)
		for _, bad := range []string{"\x1b", "\r", "\u202e", "\u009b", "\x07"} {
			require.NotContains(t, out, bad, "%v", args)
		}
	}

	require.Equal(t, 2, strings.Count(e.ok(t, "outbox", "list"), "\n"), "a row is a line")
}

// B7, C5: requeue and discard ask for confirmation, and change only the selected messages.
func TestOutboxRequeueAndDiscard(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 3)
	e.deadOutbox(t, "bills", 1200) // more than a page

	for _, verb := range []string{"requeue", "discard"} {
		r := e.run(t, "outbox", verb, "1", "2")
		require.Equal(t, exitUsage, r.code)
		require.Contains(t, r.stderr, "2 dead messages (numbers 1, 2)")
		require.Contains(t, r.stderr, "nothing was changed")
		require.Equal(t, exitUsage, e.run(t, "outbox", verb, "--yes").code, "neither numbers nor filter")
		require.Equal(t, exitUsage, e.run(t, "outbox", verb, "--yes", "1", "--all").code, "both")
		require.Equal(t, exitUsage, e.run(t, "outbox", verb, "--yes", "--topic", "").code, "an empty filter would select everything")
	}

	require.Len(t, seqs(e.json(t, "outbox", "list", "--topic", "orders", "--state", "dead")), 3)

	require.Equal(t, map[string]any{"asked": 2.0, "changed": 2.0}, e.json(t, "outbox", "requeue", "--yes", "1", "2"))
	require.Len(t, seqs(e.json(t, "outbox", "list", "--state", "pending")), 2)
	require.Equal(t, exitFailed, e.run(t, "outbox", "requeue", "--yes", "1").code, "it is not dead any more")
	require.Equal(t, map[string]any{"asked": 1200.0, "changed": 1200.0}, e.json(t, "outbox", "discard", "--yes", "--topic", "bills"))
	require.Equal(t, map[string]any{"asked": 0.0, "changed": 0.0}, e.json(t, "outbox", "discard", "--yes", "--topic", "bills"))
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "outbox", "discard", "--yes", "--all"))
	require.Equal(t, map[string]any{"pending": 2.0, "leased": 0.0, "dead": 0.0},
		without(e.json(t, "stats")["outbox"].(map[string]any), "oldest_age_seconds"))
}

func without(m map[string]any, key string) map[string]any {
	delete(m, key)
	return m
}

// The purge command deletes only messages that are older than the given age.
func TestA18_Purge(t *testing.T) {
	e := migrated(t)
	const old = database.PurgeChunk + 200
	e.deadOutbox(t, "orders", old+1)

	e.use(t, func(db *database.DB) {
		_, err := db.Exec(`UPDATE outbox_messages SET finished_at = finished_at - 8 * 86400000000 WHERE seq <= $1`, old)
		require.NoError(t, err)
	})

	require.Equal(t, exitUsage, e.run(t, "outbox", "purge", "--yes").code, "nothing was named")
	r := e.run(t, "outbox", "purge", "--dead", "7d")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "delete dead messages older than 7d")
	require.Equal(t, map[string]any{"deleted": float64(old)}, e.json(t, "outbox", "purge", "--dead", "7d", "--yes"))
	require.Len(t, seqs(e.json(t, "outbox", "list")), 1)
	require.Equal(t, map[string]any{"deleted": 0.0}, e.json(t, "inbox", "purge", "--processed", "7d", "--stored", "1h", "--dead", "30d", "--yes"))
}

// A18: on a busy database, rows expire during every chunk. They must not keep the command running.
func TestA18_PurgeEndsAfterAPartialChunk(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 3)
	e.exec(t, `UPDATE outbox_messages SET finished_at = finished_at - 8 * 86400000000 WHERE seq = 1`)
	e.exec(t, `CREATE TRIGGER expire_next AFTER DELETE ON outbox_messages
		BEGIN UPDATE outbox_messages SET finished_at = old.finished_at + 1 WHERE seq = old.seq + 1; END`)
	for range 2 { // the second run shows that another row has expired
		require.Equal(t, map[string]any{"deleted": 1.0}, e.json(t, "outbox", "purge", "--dead", "7d", "--yes"))
	}
}

// "outbox retry" makes scheduled messages due immediately, and skips those that are already due.
func TestC5_OutboxRetry(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for id, due := range map[string]time.Time{"due": {}, "later": time.Now().Add(time.Hour)} {
			_, err := db.Outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil), DueAt: due})
			require.NoError(t, err)
		}
	})

	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "outbox", "retry", "--all", "--yes"))
	require.Equal(t, map[string]any{"asked": 0.0, "changed": 0.0}, e.json(t, "outbox", "retry", "--topic", "orders", "--yes"))
}
