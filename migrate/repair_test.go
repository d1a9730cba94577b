package migrate_test

import (
	"database/sql"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const emptyVersionTables = `DELETE FROM inbox_schema; DELETE FROM inbox_schema_history`

// openMigrated returns a migrated database. Its pool has one connection, so a repair that needs a second one hangs.
func openMigrated(t *testing.T, d database) *sql.DB {
	driver, dsn := d.locate(t)
	db := open(t, driver, dsn, 1)
	require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
	return db
}

func mustExec(t *testing.T, db *sql.DB, statements string) {
	t.Helper()
	_, err := db.Exec(statements)
	require.NoError(t, err)
}

func countRows(t *testing.T, db *sql.DB, table string) (rows int) {
	t.Helper()
	require.NoError(t, db.QueryRow(`SELECT count(*) FROM `+table).Scan(&rows))
	return rows
}

func latestMigration(t *testing.T, db *sql.DB, d dialect.Dialect) int64 {
	t.Helper()
	version, err := migrate.Version(t.Context(), db, d)
	require.NoError(t, err)
	return version
}

// The catalog does not show whether a migration has changed rows, so the repair leaves that migration to be applied.
func TestD3_RepairDoesNotRecordAnUnrecognizedMigration(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openMigrated(t, d)
		mustExec(t, db, `CREATE TABLE settings (value integer); `+emptyVersionTables)
		custom := next(t, d.dialect, "00099_custom.sql", `CREATE TABLE IF NOT EXISTS settings (value integer); INSERT INTO settings VALUES (1);`)

		require.NoError(t, migrate.Up(t.Context(), db, custom))

		require.Equal(t, 1, countRows(t, db, "settings"))
	})
}

func TestD3_RepairWithAnInvalidIndex(t *testing.T) {
	openWithInvalid := func(t *testing.T, index string) *sql.DB {
		db := open(t, "pgx", servicetest.PostgresDSN(t), 1)
		require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
		mustExec(t, db, `UPDATE pg_index SET indisvalid = false WHERE indexrelid = '`+index+`'::regclass; `+emptyVersionTables)
		return db
	}

	t.Run("of the first migration", func(t *testing.T) {
		db := openWithInvalid(t, "inbox_messages_key")

		require.ErrorContains(t, migrate.Up(t.Context(), db, dialect.Postgres), "a valid index inbox_messages_key is missing")
		require.Zero(t, countRows(t, db, "inbox_schema_history"))
	})

	t.Run("of an index migration", func(t *testing.T) {
		db := openWithInvalid(t, "inbox_stored_keyed")

		require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))

		require.NoError(t, check(t, db, dialect.Postgres))
		require.Zero(t, countRows(t, db, "pg_index WHERE NOT indisvalid"))
	})
}

// The user chooses the index names of a partitioned table.
func TestD3_RepairWithAPartitionedTable(t *testing.T) {
	db := open(t, "pgx", servicetest.PostgresDSN(t), 1)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	mustExec(t, db, `
		CREATE TABLE partitioned (LIKE inbox_messages INCLUDING ALL) PARTITION BY LIST (consumer);
		CREATE TABLE all_consumers PARTITION OF partitioned DEFAULT;
		DROP TABLE inbox_messages;
		ALTER TABLE partitioned RENAME TO inbox_messages; `+emptyVersionTables)

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))

	require.NoError(t, check(t, db, dialect.Postgres))
}

// Separate pools simulate replicas that migrate at startup.
func TestD3_ConcurrentRepairs(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		historyRows := countRows(t, db, "inbox_schema_history")
		mustExec(t, db, emptyVersionTables)

		var replicas sync.WaitGroup
		for range 4 {
			pool := open(t, driver, dsn, 1)
			replicas.Go(func() { assert.NoError(t, migrate.Up(t.Context(), pool, d.dialect)) })
		}
		replicas.Wait()

		require.Equal(t, 1, countRows(t, db, "inbox_schema"))
		require.Equal(t, historyRows, countRows(t, db, "inbox_schema_history"))
	})
}

func TestD3_UpAfterDownAndAnEmptiedHistory(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openMigrated(t, d)
		require.NoError(t, migrate.Down(t.Context(), db, d.dialect))
		mustExec(t, db, `DELETE FROM inbox_schema_history`)

		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))

		require.NoError(t, check(t, db, d.dialect))
	})
}

// A role that cannot see the version row can still call Up, and does not insert a second row.
func TestD3_InvisibleVersionIsNotRestored(t *testing.T) {
	for name, hide := range map[string]string{
		"row-level security": `ALTER TABLE inbox_schema ENABLE ROW LEVEL SECURITY; CREATE POLICY inserts ON inbox_schema FOR INSERT WITH CHECK (true)`,
		"no privilege":       `REVOKE SELECT ON inbox_schema FROM PUBLIC`,
	} {
		t.Run(name, func(t *testing.T) {
			address, err := url.Parse(servicetest.PostgresDSN(t))
			require.NoError(t, err)
			owner := open(t, "postgres", address.String(), 1)
			require.NoError(t, migrate.Up(t.Context(), owner, dialect.Postgres))

			role := "service_" + strings.Trim(address.Path, "/") // role names are shared by all databases of a server
			mustExec(t, owner, `CREATE ROLE `+role+` LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC; `+hide)
			address.User = url.User(role)

			require.NoError(t, migrate.Up(t.Context(), open(t, "postgres", address.String(), 1), dialect.Postgres))

			require.Equal(t, 1, countRows(t, owner, "inbox_schema"))
		})
	}
}
