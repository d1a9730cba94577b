package migrate_test

import (
	"database/sql"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/schematest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// openEmpty returns a database without tables. Its pool has one connection.
func openEmpty(t *testing.T, d database) *sql.DB {
	driver, dsn := d.locate(t)
	return open(t, driver, dsn, 1)
}

// upSteps migrates db, and returns the reported steps. Migration 11 reports some, and the direct creation does not.
func upSteps(t *testing.T, db *sql.DB, d dialect.Dialect) (steps []string) {
	t.Helper()
	require.NoError(t, migrate.UpWithProgress(t.Context(), db, d, func(step string) { steps = append(steps, step) }))
	return steps
}

func TestD3_CurrentSchemaEqualsTheMigrations(t *testing.T) {
	for name, names := range map[string]dialect.Names{
		"default names": {},
		"other names":   {Inbox: "order", Stored: "table", Failures: "from", Outbox: "select", Version: "app_version"},
	} {
		t.Run(name, func(t *testing.T) {
			each(t, func(t *testing.T, base database) {
				d := base.dialect.WithNames(names)
				replayed := openEmpty(t, base)
				require.NotEmpty(t, upSteps(t, replayed, schematest.Replaying(d)))

				created := openEmpty(t, base)
				require.Empty(t, upSteps(t, created, d))

				const remedy = "update migrations/current/schema.sql"
				require.Equal(t, schematest.Describe(t, replayed, d), schematest.Describe(t, created, d), remedy)
				require.Equal(t, schematest.History(t, replayed, d), schematest.History(t, created, d), remedy)
			})
		})
	}
}

// On PostgreSQL, Up builds the indexes that are missing, so the comparison above could miss that the file lacks one.
func TestD3_CurrentSchemaFileIsComplete(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openEmpty(t, d)
		script, err := fs.ReadFile(d.dialect.Migrations, "current/schema.sql")
		require.NoError(t, err)

		mustExec(t, db, string(script))

		require.NoError(t, check(t, db, d.dialect))
		missing, err := migrate.MissingIndexes(t.Context(), db, d.dialect)
		require.NoError(t, err)
		require.Empty(t, missing)
	})
}

func TestD3_FailedCreationChangesNothing(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openMigrated(t, d)
		history := schematest.History(t, db, d.dialect)
		require.NoError(t, migrate.Down(t.Context(), db, d.dialect))

		// The index rejects the rows of the history, which are written last.
		mustExec(t, db, `CREATE UNIQUE INDEX obstacle ON inbox_schema_history (is_applied)`)
		before := d.has(t, db)
		require.ErrorContains(t, migrate.Up(t.Context(), db, d.dialect), "create the tables")
		require.ElementsMatch(t, before, d.has(t, db))

		mustExec(t, db, `DROP INDEX obstacle`)
		require.Empty(t, upSteps(t, db, d.dialect))
		require.Equal(t, history, schematest.History(t, db, d.dialect))
	})
}

// Replicas of the previous release run the migrations, while those of this release create the schema directly.
func TestD3_CreationRacesWithTheMigrations(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)

		// On SQLite, the previous release takes no lock, and can apply a migration that another process has passed.
		other := schematest.Replaying(d.dialect)
		if d.dialect.Name == dialect.SQLite.Name {
			other = d.dialect
		}

		var replicas sync.WaitGroup
		for range 2 {
			for _, release := range []dialect.Dialect{other, d.dialect} {
				pool := open(t, driver, dsn, 1)
				replicas.Go(func() { assert.NoError(t, migrate.Up(t.Context(), pool, release)) })
			}
		}
		replicas.Wait()

		db := open(t, driver, dsn, 1)
		alone := openMigrated(t, d)
		require.ElementsMatch(t, schematest.Describe(t, alone, d.dialect), schematest.Describe(t, db, d.dialect))
		require.Equal(t, schematest.History(t, alone, d.dialect), schematest.History(t, db, d.dialect))
	})
}

func TestD3_DatabaseWithALeftoverTableTakesTheMigrations(t *testing.T) {
	for name, table := range map[string]string{
		"of this schema":       `outbox_messages_schedules (name text PRIMARY KEY, done_until timestamptz NOT NULL)`,
		"of an earlier schema": `outbox_messages_unclassified (seq bigint PRIMARY KEY, failures integer NOT NULL)`,
	} {
		t.Run(name, func(t *testing.T) {
			each(t, func(t *testing.T, d database) {
				db := openEmpty(t, d)
				mustExec(t, db, `CREATE TABLE `+table)

				require.NotEmpty(t, upSteps(t, db, d.dialect))

				require.NoError(t, check(t, db, d.dialect))
			})
		})
	}
}

// The copy has the file of the current schema, which lacks the added migration.
func TestD3_CopiedMigrationsAreRun(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, d.dialect.Migrations))
		added := []byte("-- +goose Up\nCREATE TABLE settings (value integer);\n")
		require.NoError(t, os.WriteFile(filepath.Join(dir, "00099_custom.sql"), added, 0o600))
		custom := d.dialect
		custom.Migrations = os.DirFS(dir)
		db := openEmpty(t, d)

		require.NoError(t, migrate.Up(t.Context(), db, custom))

		require.Contains(t, d.has(t, db), "settings")
	})
}

func TestD3_CreationAvoidsTakenIndexNames(t *testing.T) {
	db := open(t, "pgx", servicetest.PostgresDSN(t), 1)
	for _, name := range []string{
		"inbox_messages_handled", "inbox_stored_failed", "inbox_stored_failed_key", "inbox_stored_keyed",
		"outbox_messages_keyed", "outbox_messages_listed", "outbox_messages_topic",
	} {
		mustExec(t, db, `CREATE TABLE `+name+` ()`)
	}

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))

	require.NoError(t, check(t, db, dialect.Postgres))
}
