//go:build extended

package mysql_test

import (
	"database/sql"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/schematest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// upSteps migrates db, and returns the reported steps. Migration 11 reports some, and the direct creation does not.
func upSteps(t *testing.T, db *sql.DB, d dialect.Dialect) (steps []string) {
	t.Helper()
	require.NoError(t, migrate.UpWithProgress(t.Context(), db, d, func(step string) { steps = append(steps, step) }))
	return steps
}

func schemaAndHistory(t *testing.T, db *sql.DB, d dialect.Dialect) []string {
	t.Helper()
	return slices.Concat(schematest.Describe(t, db, d), schematest.History(t, db, d))
}

// openWithHistory returns a database that has only an empty migration history, as Up leaves it before the first table.
func openWithHistory(t *testing.T) *sql.DB {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Down(t.Context(), db, dialect.MySQL))
	return db
}

func TestD3_CurrentSchemaEqualsTheMigrations(t *testing.T) {
	for _, names := range []dialect.Names{{}, {Inbox: "order", Stored: "table", Failures: "from", Outbox: "select", Version: "app_version"}} {
		d := dialect.MySQL.WithNames(names)
		replayed := openOne(t, servicetest.MySQLDSN(t))
		require.NotEmpty(t, upSteps(t, replayed, schematest.Replaying(d)))

		created := openOne(t, servicetest.MySQLDSN(t))
		require.Empty(t, upSteps(t, created, d))

		require.Equal(t, schemaAndHistory(t, replayed, d), schemaAndHistory(t, created, d), "update migrations/current/schema.sql")
	}
}

// D3: each CREATE TABLE commits, so a crash can leave any number of the tables.
func TestD3_InterruptedCreationIsCompleted(t *testing.T) {
	complete := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), complete, dialect.MySQL))
	want := schemaAndHistory(t, complete, dialect.MySQL)

	script, err := fs.ReadFile(dialect.MySQL.Migrations, "current/schema.sql")
	require.NoError(t, err)
	tables, _, _ := strings.Cut(string(script), ";\nINSERT INTO inbox_schema ")
	statements := strings.Split(tables, ";\n")

	for i := range statements {
		t.Run(fmt.Sprint("after table ", i+1), func(t *testing.T) {
			db := openWithHistory(t)
			for _, statement := range statements[:i+1] {
				_, err := db.Exec(statement)
				require.NoError(t, err)
			}

			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

			require.Equal(t, want, schemaAndHistory(t, db, dialect.MySQL))
		})
	}
}

// D3: migration 1 would add a second schema version to one that had committed without the history.
func TestD3_CreationCommitsTheVersionWithTheHistory(t *testing.T) {
	db := openWithHistory(t)
	_, err := db.Exec(`CREATE UNIQUE INDEX obstacle ON inbox_schema_history (is_applied)`)
	require.NoError(t, err)

	require.ErrorContains(t, migrate.Up(t.Context(), db, dialect.MySQL), "create the tables")
	require.Zero(t, count(t, db, `SELECT COUNT(*) FROM inbox_schema`))

	_, err = db.Exec(`DROP INDEX obstacle ON inbox_schema_history`)
	require.NoError(t, err)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	require.NoError(t, check(t, db, dialect.MySQL))
}

func TestD3_CreationCommitsWithoutAutocommit(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	db, err := sql.Open("mysql", dsn+"?autocommit=0&sql_safe_updates=1")
	require.NoError(t, err)
	defer db.Close()

	require.Empty(t, upSteps(t, db, dialect.MySQL))

	other := openOne(t, dsn)
	require.NoError(t, check(t, other, dialect.MySQL))
	require.Equal(t, 16, count(t, other, `SELECT COUNT(*) FROM inbox_schema_history`))
}

// D3: the second service's history is new, but its inbox exists.
func TestD3_SecondServiceSharesTheInbox(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	second := dialect.MySQL.WithNames(dialect.Names{Outbox: "second_outbox", Version: "second_version"})

	require.NoError(t, migrate.Up(t.Context(), db, second))

	require.NoError(t, check(t, db, second))
	require.NoError(t, check(t, db, dialect.MySQL))
}
