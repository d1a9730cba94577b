//go:build extended

package postgres_test

import (
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A18: a purge reads only the rows that it deletes, even after many cycles in which new rows have
// reused the space of old ones.
func TestA18_PurgeReadsWhatItDeletes(t *testing.T) {
	testutil.Extended(t)
	db, _ := fixture.OpenPostgresDSN(t)
	store := inboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres))
	const day, rows, chunk = 24 * time.Hour, 3000, 500

	exec := func(statement string, args ...any) {
		t.Helper()
		_, err := db.Exec(statement, args...)
		require.NoError(t, err)
	}

	arrive := func() {
		exec(`INSERT INTO inbox_messages (consumer, message_id) SELECT 'billing', md5(random()::text)::uuid FROM generate_series(1, $1)`, rows)
	}

	purge := func() (deleted int64) {
		n, err := store.Purge(t.Context(), inboxstore.Retention{Processed: 3 * day}, chunk)
		require.NoError(t, err)
		return n
	}

	exec(`ALTER TABLE inbox_messages SET (autovacuum_enabled = false)`)

	for range 10 {
		arrive()
		exec(`UPDATE inbox_messages SET recorded_at = recorded_at - interval '1 day'`)
		for purge() > 0 {
		}
		exec(`VACUUM ANALYZE inbox_messages`)
	}

	require.Empty(t, purgePlan(t, db, 3*day, chunk).Sequential)
	require.LessOrEqual(t, purgePlan(t, db, 3*day, chunk).Buffers, 10., "nothing is old")

	exec(`UPDATE inbox_messages SET recorded_at = recorded_at - interval '2 days'`)
	exec(`VACUUM ANALYZE inbox_messages`)

	for deleted := int64(chunk); deleted == chunk; deleted = purge() { // most rows have expired, and no vacuum runs between purges
		plan := purgePlan(t, db, 3*day, chunk)
		require.Empty(t, plan.Sequential)
		require.LessOrEqual(t, plan.Rows, 2.*chunk, "to find them, and to delete them")
	}
}

func purgePlan(t *testing.T, db *sqlx.DB, age time.Duration, chunk int) fixture.Plan {
	t.Helper()
	queries, err := dialect.Postgres.Queries("inbox_retention.sql")
	require.NoError(t, err)
	return fixture.ExplainAfter(t, db, useIndexes(t), queries["purge_inbox_rows"], time.Now().Add(-age).UnixMicro(), chunk, 0)
}

func useIndexes(t *testing.T) string {
	t.Helper()
	queries, err := dialect.Postgres.Queries("planner.sql")
	require.NoError(t, err)
	return queries["use_indexes"]
}
