package postgres_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestB13_B15_OrderingStatementsDoNotReadTheBacklog(t *testing.T) {
	t.Parallel()

	db, _ := fixture.OpenPostgresDSN(t)
	db.SetMaxOpenConns(1) // prepared statements belong to a connection

	serial := "'" + rowformat.RetryQueue("serial") + "'"
	keyed := "'" + rowformat.RetryQueue("keyed") + "'"
	_, err := db.Exec(`ALTER TABLE inbox_stored SET (autovacuum_enabled = false);
		ALTER TABLE inbox_failures SET (autovacuum_enabled = false);
		INSERT INTO inbox_stored (consumer, ordering_key, topic, message_id, payload, metadata, due_at)
		SELECT queue, key, 'orders', i, 'x', '{}', now() + interval '1 day' FROM generate_series(1, 3000) AS i,
		LATERAL (VALUES (` + serial + `, '(topic orders)'), (` + keyed + `, 'key-' || i % 500), ('keyed', 'scheduled')) AS q(queue, key);
		INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error)
		SELECT CASE WHEN i <= 5 THEN 'billing' ELSE 'other-' || i % 50 END, i, 'orders', 1, '' FROM generate_series(1, 10000) AS i`)
	require.NoError(t, err)

	statements := []struct{ file, name, args string }{
		{"inbox_ordering.sql", "find_key_head", keyed + ", 'scheduled'"},
		{"inbox_ordering.sql", "find_topic_head", keyed + ", 'key-7', 'orders', '(topic orders)'"},
		{"inbox_ordering.sql", "find_topic_head", keyed + ", '(topic orders)', 'orders', '(topic orders)'"},
		{"inbox_ordering.sql", "find_topic_head", serial + ", 'key-7', 'orders', '(topic orders)'"},
		{"inbox_ordering.sql", "find_topic_head", serial + ", '(topic orders)', 'orders', '(topic orders)'"},
		{"inbox_ordering.sql", "merge_keys", serial + ", '(topic orders)', 'orders'"},
		{"inbox_record.sql", "leave_backlog", serial + ", '7', '(topic'"},
		{"inbox_failures.sql", "extend_grace", "'billing', 0"},
	}

	for _, statistics := range []string{"SELECT", "ANALYZE"} {
		_, err := db.Exec(statistics)
		require.NoError(t, err)

		for _, mode := range []string{"force_generic_plan", "force_custom_plan"} {
			for _, s := range statements {
				queries, err := dialect.Postgres.Queries(s.file)
				require.NoError(t, err)
				prepare := "DEALLOCATE ALL; SET LOCAL plan_cache_mode = " + mode + "; PREPARE tried AS " + queries[s.name]
				plan := fixture.ExplainAfter(t, db, prepare, "EXECUTE tried("+s.args+")")
				assert.Empty(t, plan.Sequential, "%s(%s) after %s with %s", s.name, s.args, statistics, mode)
				assert.Less(t, plan.Rows, 20., "%s(%s) after %s with %s: %v", s.name, s.args, statistics, mode, plan.By)
			}
		}
	}
}
