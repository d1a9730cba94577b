package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestD3_UpIndexesLargeTablesAndShowsItsProgress(t *testing.T) {
	e := migrated(t)
	latest := e.json(t, "migrate", "status")["migration"]
	e.ok(t, "migrate", "down", "--to", "4", "--yes")
	e.exec(t, `WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n <= 10000)
		INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT n, 'orders', n, '', '{}', 0 FROM r`)

	r := e.run(t, "migrate", "up")

	require.Zero(t, r.code, r.stderr)
	require.Contains(t, r.stderr, "Building indexes: CREATE INDEX")
	require.Regexp(t, `Migration 11, statement \d+ of \d+: ALTER TABLE "inbox_stored"`, r.stderr)

	status := e.json(t, "migrate", "status")
	require.Equal(t, latest, status["migration"])
	require.NotContains(t, status, "missing_indexes")
}
