package migrate_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

func TestSQLiteMigratesWithoutATemporaryDirectory(t *testing.T) {
	t.Setenv("SQLITE_TMPDIR", filepath.Join(t.TempDir(), "missing"))
	const memory = 2

	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	db.SetMaxOpenConns(1)

	requireMemory := func(step func(context.Context, *sql.DB, dialect.Dialect) error) {
		t.Helper()
		_, err := db.ExecContext(t.Context(), "PRAGMA temp_store = DEFAULT")
		require.NoError(t, err)

		require.NoError(t, step(t.Context(), db, dialect.SQLite))

		var setting int
		require.NoError(t, db.QueryRowContext(t.Context(), "PRAGMA temp_store").Scan(&setting))
		require.Equal(t, memory, setting)
	}

	requireMemory(migrate.Up)
	requireMemory(migrate.Throttle) // builds indexes
	requireMemory(migrate.Down)
}

// brokenView creates a view whose table no longer exists, which SQLite allows.
const brokenView = `CREATE TABLE orders (id); CREATE VIEW report AS SELECT id FROM orders; DROP TABLE orders`

func TestSQLiteCreatesTheSchemaInDefensiveMode(t *testing.T) {
	driver, dsn := databases[0].locate(t)
	db := open(t, driver, dsn+"&_defensive=1", 1)

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	require.NoError(t, migrate.Throttle(t.Context(), db, dialect.SQLite))

	require.NoError(t, check(t, db, dialect.SQLite))
}

func TestSQLiteCreatesTheSchemaBesideABrokenView(t *testing.T) {
	db := openEmpty(t, databases[0])
	mustExec(t, db, brokenView)

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	require.NoError(t, check(t, db, dialect.SQLite))
}

func TestSQLiteUpgradesBesideBrokenObjects(t *testing.T) {
	db := openEmpty(t, databases[0])
	require.NoError(t, migrate.Up(t.Context(), db, first(t, dialect.SQLite)))
	mustExec(t, db, brokenView)
	mustExec(t, db, `CREATE TABLE users (id); CREATE TRIGGER audit AFTER INSERT ON users BEGIN DELETE FROM orders; END`)
	mustExec(t, db, `CREATE VIEW leased AS SELECT seq FROM outbox_messages WHERE receipt IS NOT NULL`)

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	require.NoError(t, check(t, db, dialect.SQLite))
	require.Zero(t, countRows(t, db, "leased"), "a valid view follows the renamed column")
	require.Equal(t, "ok", read(t, db, `PRAGMA integrity_check`))
	require.Equal(t, "0", read(t, db, `PRAGMA writable_schema`))
}

func TestSQLiteReversalDropsNoIndexedColumn(t *testing.T) {
	db := openMigrated(t, databases[0])
	mustExec(t, db, `CREATE INDEX erasures ON outbox_messages (erased_at)`)

	require.ErrorContains(t, migrate.BackTo(t.Context(), db, dialect.SQLite, 10), "error in index erasures")

	require.NoError(t, check(t, db, dialect.SQLite))
}

func TestSQLiteUpgradeInDefensiveModeNamesTheRemedy(t *testing.T) {
	driver, dsn := databases[0].locate(t)
	defensive := open(t, driver, dsn+"&_defensive=1", 1)
	require.NoError(t, migrate.Up(t.Context(), defensive, first(t, dialect.SQLite)))

	require.ErrorContains(t, migrate.Up(t.Context(), defensive, dialect.SQLite), "run it on a connection without that mode")

	require.NoError(t, migrate.Up(t.Context(), open(t, driver, dsn, 1), dialect.SQLite))
	require.NoError(t, check(t, defensive, dialect.SQLite))
}

func BenchmarkNewSQLiteDatabase(b *testing.B) {
	for b.Loop() {
		db, err := sql.Open("sqlite", ":memory:")
		require.NoError(b, err)
		db.SetMaxOpenConns(1)

		require.NoError(b, migrate.Up(b.Context(), db, dialect.SQLite))
		require.NoError(b, migrate.Throttle(b.Context(), db, dialect.SQLite))
		require.NoError(b, db.Close())
	}
}
