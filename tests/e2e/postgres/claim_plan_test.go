//go:build extended

package postgres_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// The planner can overestimate the cost of the ordering key index, especially if few rows have a
// key. It must not read the backlog through another index instead.
func TestC3_ClaimDoesNotReadTheBacklog(t *testing.T) {
	t.Parallel()

	const backlog, limit = 5000, 10
	claim := fmt.Sprintf(`'o', 'r', 60000000, %d, 5, '', 1000, %d, true, 1000000`, limit, int64(-1)<<56)
	noMark := fmt.Sprintf("'%d'", math.MinInt64)
	const everyTopic = `'{"patterns": [{"name": "", "prefix": true, "selects": true}]}'`
	statements := []struct{ file, before, name, args string }{
		{"outbox.sql", "use_indexes_to_claim", "claim_marked", claim + ", " + noMark},
		{"outbox.sql", "use_indexes_to_claim", "claim_marked", claim + ", 1"},
		{"outbox.sql", "use_indexes_to_claim", "claim_keyless", claim + ", " + noMark},
		{"outbox.sql", "use_indexes_to_claim", "claim_marked_one", "'o', 'r', 60000000, 0, " + noMark},
		{"outbox.sql", "use_indexes_to_claim", "list_claimable_keys_marked", everyTopic + ", '', 1000, " + noMark},
		{"inbox_sqlqueue.sql", "use_indexes_to_claim", "claim_marked", claim + ", 'billing', '', " + noMark},
		{"inbox_sqlqueue.sql", "use_indexes_to_claim", "claim_marked", claim + ", 'billing', '', 1"},
		{"inbox_sqlqueue.sql", "use_indexes_to_claim", "claim_keyless", claim + ", 'billing', '', " + noMark},
		{"inbox_sqlqueue.sql", "use_indexes_to_claim", "claim_keyless", claim + ", 'billing', '', 1"},
		{"inbox_subscriber.sql", "use_indexes_to_poll", "list_due_queues", `'["billing"]'`},
	}

	db, _ := fixture.OpenPostgresDSN(t)
	db.SetMaxOpenConns(1) // prepared statements belong to a connection

	for _, table := range []struct{ name, columns, values string }{
		{"outbox_messages", "", ""}, {"inbox_stored", "consumer, ", "'billing', "},
	} {
		_, err := db.Exec(fmt.Sprintf(`ALTER TABLE %[1]s SET (autovacuum_enabled = false);
			INSERT INTO %[1]s (%[2]stopic, message_id, payload, metadata, due_at)
			SELECT %[3]s'topic', i, 'x', '{}', now() FROM generate_series(1, %[4]d) AS i`, table.name, table.columns, table.values, backlog))
		require.NoError(t, err)
	}

	for _, step := range []struct{ state, change string }{
		{"no statistics", `SELECT FROM %s LIMIT 0`},
		{"no keys", `ANALYZE %s`},
		{"keys that the statistics lack", `UPDATE %s SET ordering_key = 'key-' || seq %% 3 WHERE seq %% 500 = 0`},
		{"a few keys", `ANALYZE %s`},
	} {
		for _, table := range []string{"outbox_messages", "inbox_stored"} {
			_, err := db.Exec(fmt.Sprintf(step.change, table))
			require.NoError(t, err)
		}

		for _, s := range statements {
			queries, err := dialect.Postgres.Queries(s.file)
			require.NoError(t, err)

			// Only a prepared statement gets the generic plan that the library uses.
			prepare := "DEALLOCATE ALL; " + queries[s.before] + "; PREPARE tried AS " + queries[s.name]
			plan := fixture.ExplainAfter(t, db, prepare, "EXECUTE tried("+s.args+")")
			require.Empty(t, plan.Sequential, "%s of %s with %s", s.name, s.file, step.state)
			require.Less(t, plan.Rows, 20.*limit, "%s of %s with %s: %v", s.name, s.file, step.state, plan.By)
		}
	}
}
