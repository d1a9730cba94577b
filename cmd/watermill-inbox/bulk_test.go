package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestB7_CommandsChangeSeveralPages(t *testing.T) {
	e := migrated(t)

	// Every other message is blocked and has not failed.
	e.exec(t, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1100)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, ordering_key, rejections, last_error, due_at)
		SELECT 'billing (waits for its next try)', 'orders', 'm-' || i, x'', '{}', 'k-' || ((i + 1) / 2), i % 2, iif(i % 2, 'failed', NULL),
		       (unixepoch() + iif(i % 2, 3600, -60)) * 1000000 FROM n`)

	for _, step := range []struct{ command, prompt, result string }{
		{"retry", "skip the backoff of 550 retrying messages", "550 of 1100 messages retried"},
		{"give-up", "mark 550 retrying and 550 pending messages", "1100 of 1100 messages marked as dead"},
		{"replay", "replay 1100 dead messages", "1100 of 1100 messages replayed"},
	} {
		r := e.run(t, "inbox", step.command, "--all", "--yes")
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, "This will "+step.prompt)
		require.Equal(t, step.result+"\n", r.stdout)
	}
}
