//go:build extended

package postgres_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// F3: the statements read neither the stripped rows, nor other messages.
func TestF3_StartAndPurgeCostDoesNotGrowWithTheTable(t *testing.T) {
	t.Parallel()

	db, _ := fixture.OpenPostgresDSN(t)
	const rows, chunk = 20_000, 20

	_, err := db.Exec(`
		ALTER TABLE inbox_stored SET (autovacuum_enabled = false);
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at, stripped)
		SELECT 'billing', '', i, '', '{}', 'canceled', now() - interval '2 days', i % 2 = 0 FROM generate_series(1, 20000) AS i;
		INSERT INTO inbox_messages (consumer, message_id) SELECT consumer, message_id FROM inbox_stored;
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, lease_owner, lease_token, lease_until)
		SELECT 'billing', '', 'claimed ' || i, '', '{}', 'leased', 'host (claimed)', 'r', now() FROM generate_series(1, 2000) AS i`)
	require.NoError(t, err)

	for _, statistics := range []string{"SELECT 1", "ANALYZE inbox_stored, inbox_messages"} {
		_, err = db.Exec(statistics)
		require.NoError(t, err)

		for _, c := range []struct {
			file, name string
			args       []any
		}{
			{"inbox_subscriber.sql", "mark_started", []any{fmt.Sprintf(`[{"seq": %d, "lease_token": "r"}]`, rows+1), " (claimed)"}},
			{"inbox_cancel.sql", "release_unstarted_claim", []any{rows + 1, " (claimed)"}},
			{"inbox_retention.sql", "lock_expired_stored", []any{time.Now().Add(-time.Hour).UnixMicro(), chunk, 0, 0, "canceled"}},
			{"inbox_retention.sql", "strip_stored_rows", []any{"[1, 3]"}},
			{"inbox_retention.sql", "delete_expired", []any{"[1, 3]"}},
			{"inbox_retention.sql", "delete_related", []any{`[{"consumer": "billing", "id": "2"}]`}},
			{"outbox_erase.sql", "lock_rows", []any{"5000ms", "[1, 3]"}},
		} {
			queries, err := dialect.Postgres.Queries(c.file)
			require.NoError(t, err)

			before := "SELECT 1"
			if c.file == "inbox_retention.sql" {
				before = useIndexes(t)
			}

			p := fixture.ExplainAfter(t, db, before, queries[c.name], c.args...)
			require.LessOrEqual(t, p.Rows, 4.*chunk, "%s after %s: %v", c.name, statistics, p.By)

			for _, table := range []string{"inbox_stored", "inbox_messages"} {
				require.NotContains(t, p.Sequential, table, "%s after %s", c.name, statistics)
			}
		}
	}
}
