//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// requireThrottle checks that all of the throttle tables and indexes exist, or that none does.
func requireThrottle(t *testing.T, db *sql.DB, d dialect.Dialect, want bool) {
	t.Helper()

	catalog := map[string]string{
		dialect.SQLite.Name:   `SELECT name FROM sqlite_master`,
		dialect.Postgres.Name: `SELECT relname AS name FROM pg_class JOIN pg_index ON indexrelid = oid WHERE indisvalid`,
		dialect.MySQL.Name: `SELECT index_name AS name FROM information_schema.statistics
			WHERE table_schema = COALESCE(NULLIF('` + d.Names().Schema + `', ''), DATABASE())`,
	}[d.Name]

	for _, suffix := range []string{"_tenant_due", "_tenant_key", "_rates_expiry"} {
		require.Equal(t, want, read(t, db, `SELECT count(*) FROM (`+catalog+`) AS c WHERE name = '`+d.Names().Stored+suffix+`'`) != "0", suffix)
	}

	for _, table := range []string{"inbox_stored_throttles", "inbox_stored_rates"} {
		err := db.QueryRow(d.Rewrite(`SELECT count(*) FROM ` + table)).Scan(new(int))
		require.Equal(t, want, err == nil, "%s: %v", table, err)
	}
}

func TestThrottleIsOptInAndSafeToRepeat(t *testing.T) {
	eachOf(t, everyDialect, func(t *testing.T, base database) {
		driver, dsn := base.locate(t)
		db := open(t, driver, dsn, 1)
		ctx := t.Context()

		names := dialect.Names{Stored: strings.Repeat("s", 40), Version: "v"}
		switch base.name {
		case "pq":
			execute(t, db, `CREATE SCHEMA app`)
			names.Schema = "app"
		case "mysql":
			names.Schema = read(t, open(t, driver, servicetest.MySQLDSN(t), 1), `SELECT DATABASE()`)
		}

		d := base.dialect.WithNames(names)
		require.ErrorContains(t, migrate.Throttle(ctx, db, d), "first call migrate.Up")
		require.NoError(t, migrate.Up(ctx, db, d))
		require.NoError(t, migrate.BuildIndexes(ctx, db, d))
		requireThrottle(t, db, d, false)

		script, err := migrate.Print(d)
		require.NoError(t, err)
		require.NotContains(t, script, "_throttles")

		require.NoError(t, migrate.BackTo(ctx, db, d, 4))
		var all sync.WaitGroup
		for range 3 {
			pool := open(t, driver, dsn, 1)
			all.Go(func() { assert.NoError(t, migrate.Throttle(ctx, pool, d)) })
		}

		all.Wait()
		requireThrottle(t, db, d, true)
		requireIndexed(t, db, d, true)

		// A run that was interrupted between the two tables is completed.
		execute(t, db, d.Rewrite(`INSERT INTO inbox_stored_throttles (consumer) VALUES ('billing')`))
		execute(t, db, d.Rewrite(`DROP TABLE inbox_stored_rates`))
		require.NoError(t, migrate.Throttle(ctx, db, d))
		requireThrottle(t, db, d, true)
		require.Equal(t, "billing", read(t, db, d.Rewrite(`SELECT consumer FROM inbox_stored_throttles`)))

		require.NoError(t, migrate.Down(ctx, db, d))
		requireThrottle(t, db, d, false)
	})
}

func TestThrottleIgnoresTransactionsOnOtherTables(t *testing.T) {
	eachOf(t, everyDialect[1:], func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 2)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		slow, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		require.NoError(t, err)
		defer func() { _ = slow.Rollback() }()

		execute(t, slow, `DELETE FROM outbox_messages WHERE seq = 1`)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		require.NoError(t, migrate.Throttle(ctx, db, d.dialect))
		requireThrottle(t, db, d.dialect, true)
	})
}

func TestThrottleBuildsOnlineAndResumes(t *testing.T) {
	t.Parallel()

	db := open(t, "postgres", servicetest.PostgresDSN(t), 3)
	d := dialect.Postgres
	require.NoError(t, migrate.Up(t.Context(), db, d))
	slow, err := db.Begin()
	require.NoError(t, err)
	defer func() { _ = slow.Rollback() }()

	execute(t, slow, `DELETE FROM inbox_stored`)

	ctx, interrupt := context.WithCancel(t.Context())
	built := make(chan error, 1)
	go func() { built <- migrate.Throttle(ctx, db, d) }()
	testutil.Eventually(t, "the index build to wait for the transaction", func() bool { return waits(t, db) })

	execute(t, db, `DELETE FROM inbox_stored`) // writes are not blocked
	interrupt()
	require.ErrorContains(t, <-built, "invalid index")

	require.NoError(t, slow.Commit())
	require.NoError(t, migrate.Throttle(t.Context(), db, d))
	requireThrottle(t, db, d, true)
}

func TestThrottleIndexesEveryPartition(t *testing.T) {
	t.Parallel()

	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	d := dialect.Postgres
	require.NoError(t, migrate.Up(t.Context(), db, d))
	execute(t, db, `ALTER TABLE inbox_stored RENAME TO former;
		CREATE TABLE inbox_stored (LIKE former INCLUDING DEFAULTS) PARTITION BY LIST (consumer);
		CREATE TABLE billing PARTITION OF inbox_stored FOR VALUES IN ('billing')`)
	const indexed = `SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_indexes WHERE indexname ~ '_tenant_(due|key)'`

	require.NoError(t, migrate.Throttle(t.Context(), db, d))
	require.Equal(t, "billing billing", read(t, db, indexed))

	execute(t, db, `CREATE TABLE later PARTITION OF inbox_stored DEFAULT`)
	require.NoError(t, migrate.BuildIndexes(t.Context(), db, d))
	require.Equal(t, "billing billing later later", read(t, db, indexed))
}

func TestThrottleLeavesOtherOwnersTablesUnchanged(t *testing.T) {
	t.Parallel()

	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	ctx := t.Context()
	d := dialect.Postgres.WithNames(dialect.Names{Stored: "shipping"})
	require.NoError(t, migrate.Up(ctx, db, d))

	execute(t, db, `CREATE TABLE shipping_rates (price integer)`)
	require.ErrorContains(t, migrate.Throttle(ctx, db, d), "another table has the name public.shipping_rates")

	require.NoError(t, migrate.Down(ctx, db, d))
	execute(t, db, `DROP TABLE shipping_rates`) // fails if Down has dropped it

	const newer = `INSERT INTO inbox_schema_history (version_id, is_applied) VALUES (1000, true)`
	require.NoError(t, migrate.Up(ctx, db, d))

	execute(t, db, newer)
	require.ErrorContains(t, migrate.Throttle(ctx, db, d), "a newer release")

	execute(t, db, `DELETE FROM inbox_schema_history WHERE version_id = 1000`)
	require.NoError(t, migrate.Throttle(ctx, db, d))
	execute(t, db, newer)
	require.NoError(t, migrate.Throttle(ctx, db, d), "a service still starts after a rollback")
	require.ErrorContains(t, migrate.Down(ctx, db, d), "a newer release")
	requireThrottle(t, db, d, true)
}
