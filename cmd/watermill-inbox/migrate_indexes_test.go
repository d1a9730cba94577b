package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestD3_SkipIndexesLeavesLargeTablesToALaterRun(t *testing.T) {
	e := migrated(t)
	latest := e.json(t, "migrate", "status")["migration"]
	e.ok(t, "migrate", "down", "--to", "4", "--yes")
	e.exec(t, `WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n <= 10000)
		INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT n, 'orders', n, '', '{}', 0 FROM r`)

	status := e.json(t, "migrate", "up", "--skip-indexes")
	require.Equal(t, latest, status["migration"])
	require.NotEmpty(t, status["missing_indexes"])
	require.Contains(t, e.ok(t, "migrate", "up", "--skip-indexes"), "Run watermill-inbox migrate up")
	require.NotContains(t, e.json(t, "migrate", "up"), "missing_indexes")
}
