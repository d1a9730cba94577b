package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

func TestE11_StatsAndEraseOfAThrottledConsumer(t *testing.T) {
	e := migrated(t)
	writeHeartbeat(t, e)
	e.use(t, func(db *database.DB) { require.NoError(t, migrate.Throttle(t.Context(), db.DB, db.Dialect)) })
	e.exec(t, `INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata, due_at) VALUES ('billing', 'm', '', x'', '{}', 1);
		INSERT INTO inbox_stored_throttles (consumer, limit_name, limited_at) VALUES ('billing', 'running', unixepoch() * 1000000);
		INSERT INTO inbox_stored_rates VALUES ('billing', 'acme', 1, 1, 1)`)
	const text = "Throttled by the total concurrency limit"
	const detail = "No message has started under this limit."

	e.expect(t, "stats", exitOK, text+": billing\n", detail)
	require.Equal(t, []any{map[string]any{
		"kind": "throttled", "limit": "running", "text": text, "detail": detail, "consumers": []any{"billing"},
	}}, e.json(t, "stats")["summary"])
	require.Empty(t, e.json(t, "stats", "--consumer", "mailing")["summary"])

	e.expect(t, "erase --tenant acme -y", exitOK)
	e.use(t, func(db *database.DB) {
		var rates int
		require.NoError(t, db.QueryRow("SELECT count(*) FROM inbox_stored_rates").Scan(&rates))
		require.Zero(t, rates, "the tenant has no messages, but its rate is erased")
	})
}
