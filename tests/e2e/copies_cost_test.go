package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestB11_CopiesAreFoundWithoutReadingOtherMessages(t *testing.T) {
	t.Parallel()
	db, _ := openPostgresDSN(t)
	queries, err := dialect.Postgres.Queries("lifecycle.sql")
	require.NoError(t, err)
	purge, err := dialect.Postgres.Queries("inbox.sql")
	require.NoError(t, err)
	const failed = 20
	db.MustExec(`ALTER TABLE inbox_stored SET (autovacuum_enabled = false)`)
	db.MustExec(`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at, last_error)
		SELECT 'billing', 'orders', i::text, '', '{}', CASE WHEN i <= $1 THEN 'dead' ELSE 'processed' END, now(), 'failed'
		FROM generate_series(1, 10000) AS i`, failed)
	db.MustExec(`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata)
		SELECT 'billing (waits for its next try)', 'orders', i || '#A', '', '{}' FROM generate_series(1, $1) AS i`, failed)
	for _, statistics := range []string{`SELECT 1`, `ANALYZE inbox_stored`} {
		db.MustExec(statistics)
		found := explain(t, db, queries["find_copies"], "billing (waits for its next try)", "7#0", "7#W")
		listed := explainAfter(t, db, purge["before_purge"], queries["list_copies"])
		require.Empty(t, append(found.sequential, listed.sequential...), statistics)
		require.LessOrEqual(t, found.rows, 2., statistics)
		require.LessOrEqual(t, listed.rows, 5.*failed, statistics)
	}
}
