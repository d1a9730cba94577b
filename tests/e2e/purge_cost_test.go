package e2e

import (
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A18: after weeks of purge and refill, when young rows lie in the room of old ones, a purge reads what it deletes.
func TestA18_PurgeReadsWhatItDeletes(t *testing.T) {
	db, _ := openPostgresDSN(t)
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
	require.Empty(t, purgePlan(t, db, 3*day, chunk).sequential)
	require.LessOrEqual(t, purgePlan(t, db, 3*day, chunk).buffers, 10., "nothing is old")

	exec(`UPDATE inbox_messages SET recorded_at = recorded_at - interval '2 days'`)
	exec(`VACUUM ANALYZE inbox_messages`)
	for deleted := int64(chunk); deleted == chunk; deleted = purge() { // most rows are old, and nobody sweeps in between
		plan := purgePlan(t, db, 3*day, chunk)
		require.Empty(t, plan.sequential)
		require.LessOrEqual(t, plan.rows, 2.*chunk, "to find them, and to delete them")
	}
}

func purgePlan(t *testing.T, db *sqlx.DB, age time.Duration, chunk int) plan {
	t.Helper()
	queries, err := dialect.Postgres.Queries("purge.sql")
	require.NoError(t, err)
	return explainAfter(t, db, useIndexes(t), queries["delete_inbox_indexed"], time.Now().Add(-age).UnixMicro(), chunk, 0)
}

func useIndexes(t *testing.T) string {
	t.Helper()
	queries, err := dialect.Postgres.Queries("planner.sql")
	require.NoError(t, err)
	return queries["use_indexes"]
}

// An open snapshot keeps the index entries of deleted rows readable, so the statistics count every
// entry that a chunk reads again.
func TestA18_C11_PurgeChunkReadsNeitherEarlierChunksNorDeadMessages(t *testing.T) {
	t.Parallel()
	testutil.NeedsPostgres(t, 15, "pg_stat_force_next_flush")
	db, dsn := openPostgresDSN(t)
	db.SetMaxOpenConns(1)
	const rows, chunk = 400, 10
	b := newPurgeBench(t, db.DB, dialect.Postgres)
	read := func(fn func()) int64 {
		count := func() int64 {
			b.exec(`SELECT pg_stat_force_next_flush()`)
			return b.number(`SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)`)
		}
		before := count()
		fn()
		return count() - before
	}
	snapshot, err := openPlain(t, dsn).BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	require.NoError(t, err)
	defer snapshot.Rollback() //nolint:errcheck // the canceled context may have ended it
	_, err = snapshot.Exec(`SELECT 1`)
	require.NoError(t, err)

	b.protect(100_001, 100_000+rows)
	b.exec(`INSERT INTO inbox_stored_marks (seq, canceled_at) SELECT seq, now() FROM inbox_stored LIMIT 90`)
	for i, kind := range purgeKinds {
		step := time.Microsecond
		if strings.HasPrefix(kind.columns, "seq") {
			step = 0 // the cursor also holds the sequence number
		}
		b.add(kind, i*1000+1, i*1000+rows, time.Duration(10-i)*time.Hour, step)
		b = newPurgeBench(t, db.DB, dialect.Postgres)
		require.EqualValues(t, rows-2*chunk, b.purge(kind, rows-2*chunk), kind.name)
		require.Less(t, read(func() { require.EqualValues(t, chunk, b.purge(kind, chunk)) }), int64(8*chunk), kind.name)
		b.drain(kind, chunk)
	}

	attempts := purgeKind{table: "inbox_schema_attempts", columns: "box, name, message_id, attempt, tenant_id, error_text, failed_at", values: "'outbox', 't', N, 1, '', 'e', AT"}
	counts := func(minutes string) purgeKind {
		return purgeKind{table: "inbox_schema_activity", columns: "box, name, processed, failed, dead, minute_at, active_at, minutes", values: "'outbox', '', 1, 0, 0, AT, AT, " + minutes}
	}
	const age = 10 * 24 * time.Hour
	b.add(attempts, 1, rows, age, time.Minute)
	b.add(counts("1"), 1, rows, age, time.Minute)
	b.add(counts("60"), 1, rows/60+1, age, time.Hour)
	idle := 2 * rows // the outbox's deleted rows, which the first chunks pass
	require.Less(t, read(func() { b.purge(purgeKinds[4], chunk) }), int64(idle+4*rows))
	require.EqualValues(t, 1, b.number(`SELECT (SELECT count(*) FROM inbox_schema_attempts) + count(*) FROM inbox_schema_activity`), "the last active hour")
}
