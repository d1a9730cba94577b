package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

// The migrate commands create and drop the tables. The exit code of "status" reports whether they are usable.
func TestMigrateUpStatusDown(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new file?#%20.db")
	e := environment{"WATERMILL_INBOX_DSN": file}
	r := e.run(t, "migrate", "status")
	require.Equal(t, exitFailed, r.code)
	require.NoFileExists(t, file, "only up makes a file")

	for range 2 {
		require.Contains(t, e.ok(t, "migrate", "up"), "The schema is up to date.")
	}
	require.FileExists(t, file)
	require.Equal(t, map[string]any{"dialect": "sqlite3", "version": 2.0, "wanted": 2.0, "migration": 15.0, "current": true}, e.json(t, "migrate", "status"))

	e.exec(t, `UPDATE inbox_schema SET version = 7`)
	for _, command := range []string{"up", "status"} {
		r = e.run(t, "migrate", command)
		require.Equal(t, exitFailed, r.code, command)
		require.Contains(t, r.stdout+r.stderr, "newer release has migrated the tables to schema version 7")
	}

	e.exec(t, `UPDATE inbox_schema SET version = 2`)
	e.exec(t, `ALTER TABLE inbox_failures RENAME COLUMN attempts TO tries`)
	for _, command := range []string{"up", "status"} {
		r = e.run(t, "migrate", command)
		require.Equal(t, exitFailed, r.code, command)
		require.Contains(t, r.stdout, "attempts")
	}
	e.exec(t, `ALTER TABLE inbox_failures RENAME COLUMN tries TO attempts`)

	for _, flags := range [][]string{{}, {"--all=false"}, {"--all", "--to", "2"}} {
		r = e.run(t, append([]string{"migrate", "down", "--yes"}, flags...)...)
		require.Equal(t, exitUsage, r.code, flags)
		require.Contains(t, r.stderr, "--to")
		require.Contains(t, r.stderr, "--all")
		require.EqualValues(t, 15, e.json(t, "migrate", "status")["migration"])
	}

	r = e.run(t, "migrate", "down", "--all")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "drop the tables inbox_messages")
	require.Contains(t, r.stderr, "--yes")
	e.ok(t, "migrate", "status")

	e.ok(t, "migrate", "down", "--all", "--yes")
	r = e.run(t, "migrate", "status", "--json")
	require.Equal(t, exitFailed, r.code)
	require.Nil(t, decode(t, r.stdout)["version"])
}

// "migrate print" uses the configured table names and needs no database.
func TestMigratePrint(t *testing.T) {
	e := environment{}
	text := e.ok(t, "migrate", "print", "--dialect", "postgres", "--schema", "app", "--table-outbox", "out")
	require.Contains(t, text, `CREATE TABLE "app"."out"`)
	require.Contains(t, e.ok(t, "migrate", "print", "--dialect", "sqlite"), "AUTOINCREMENT")

	latest := e.ok(t, "migrate", "print", "--dialect", "postgres", "--after", "1")
	require.True(t, strings.HasPrefix(latest, "-- 00002_"), latest)
	require.Contains(t, e.ok(t, "migrate", "print", "--dialect", "postgres"), latest)
	require.Contains(t, text, `CREATE TABLE IF NOT EXISTS "app"."out_marks"`)
	require.Empty(t, e.ok(t, "migrate", "print", "--dialect", "sqlite", "--after", "15"))
	require.Equal(t, exitUsage, e.run(t, "migrate", "print").code, "no dialect")
	require.Equal(t, exitUsage, e.run(t, "migrate", "print", "--dialect", "sqlite", "--schema", "app").code, "SQLite has none")
}

func TestTableNamesFromTheEnvironment(t *testing.T) {
	e := environment{"WATERMILL_INBOX_DSN": filepath.Join(t.TempDir(), "a.db"), "WATERMILL_INBOX_TABLE_OUTBOX": "out"}
	e.ok(t, "migrate", "up")

	e.use(t, func(db *database.DB) {
		_, err := db.Exec(`SELECT seq FROM out`)
		require.NoError(t, err)
	})

	require.Contains(t, e.ok(t, "check"), "ok")
	delete(e, "WATERMILL_INBOX_TABLE_OUTBOX")
	require.Equal(t, exitFailed, e.run(t, "check").code)

	_, err := os.Stat(e["WATERMILL_INBOX_DSN"])
	require.NoError(t, err)
}

func TestMigrateDownReportsSuccess(t *testing.T) {
	e := migrated(t)

	r := e.run(t, "migrate", "down", "--to", "10", "--yes")
	require.Zero(t, r.code, r.stderr)
	require.Equal(t, "The rollback is complete. The schema version is 1, and the latest applied migration is 10.\n", r.stdout)

	require.NotContains(t, e.json(t, "migrate", "down", "--to", "10", "--yes"), "fault")
}

func TestMigrateStatusFindsADroppedTable(t *testing.T) {
	e := migrated(t)
	e.exec(t, `DROP TABLE inbox_schema_attempts`)

	r := e.run(t, "migrate", "status")

	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stdout, "inbox_schema_attempts")
}

func TestMigrateStatusAfterAnotherToolHasConverted(t *testing.T) {
	e := migrated(t)
	e.exec(t, `DELETE FROM inbox_schema_history WHERE version_id = 11`)

	require.Contains(t, e.run(t, "migrate", "status").stdout, "All migrations are applied")
}

func TestFailedMigrationDoesNotAdviseCheck(t *testing.T) {
	e := migrated(t)
	e.ok(t, "migrate", "down", "--to", "10", "--yes")
	e.exec(t, `DROP TABLE inbox_stored_marks`)

	r := e.run(t, "migrate", "up")

	require.Equal(t, exitFailed, r.code)
	require.NotContains(t, r.stderr, "watermill-inbox check")
}
