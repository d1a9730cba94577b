package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// failed returns the first failed finding of the check command.
func failed(t *testing.T, r result) map[string]any {
	t.Helper()

	require.Equal(t, exitFailed, r.code, r.stderr)
	report := decode(t, r.stdout)
	require.Equal(t, false, report["ok"])

	for _, f := range report["findings"].([]any) {
		if f := f.(map[string]any); f["ok"] == false {
			require.NotEmpty(t, f["cause"])
			require.NotEmpty(t, f["remedy"])
			return f
		}
	}

	require.Fail(t, "nothing failed", r.stdout)
	return nil
}

// The check command reports each problem with its name, cause and remedy, and changes nothing.
func TestA14_CheckOnSQLite(t *testing.T) {
	file := filepath.Join(t.TempDir(), "test.db")
	e := environment{"WATERMILL_INBOX_DSN": file}
	f := failed(t, e.run(t, "check", "--json"))
	require.Equal(t, "connection", f["check"])
	require.Contains(t, f["cause"], "does not exist or is not accessible")
	require.NoFileExists(t, file)
	f = failed(t, environment{"WATERMILL_INBOX_DSN": "127.0.0.1:5432/shop"}.run(t, "check", "--json"))
	require.Contains(t, f["remedy"], "postgres://host:port/database")

	require.NoError(t, os.WriteFile(file, []byte("this is no database, it is a letter to somebody"), 0o600))
	require.Contains(t, failed(t, e.run(t, "check", "--json"))["cause"], "not a database")
	require.NoError(t, os.Remove(file))

	require.NoError(t, os.WriteFile(file, nil, 0o600))
	f = failed(t, e.run(t, "check", "--json"))
	require.Equal(t, "schema version", f["check"])
	require.Contains(t, f["remedy"], "migrate up")

	e.ok(t, "migrate", "up")
	require.Equal(t, true, e.json(t, "check")["ok"])
	require.NotContains(t, e.ok(t, "check"), "FAIL")
	e.exec(t, `UPDATE inbox_schema SET version = 1`)
	require.Contains(t, failed(t, e.run(t, "check", "--json"))["cause"], "version 1, but this release requires version 2")
	e.exec(t, `UPDATE inbox_schema SET version = 7`)
	require.Contains(t, failed(t, e.run(t, "check", "--json"))["remedy"], "upgrade the library")

	e.exec(t, `UPDATE inbox_schema SET version = 2`)
	e.exec(t, `ALTER TABLE outbox_messages DROP COLUMN source`)
	f = failed(t, e.run(t, "check", "--json"))
	require.Equal(t, "tables", f["check"])
	require.Contains(t, f["cause"], "a required table or column is missing: outbox_messages.source")
}

// The check fails if the retention does not exceed the retry horizon.
func TestA14_CheckRetention(t *testing.T) {
	e := migrated(t)
	f := failed(t, e.run(t, "check", "--retry-horizon", "36d", "--json"))
	require.Equal(t, "retention", f["check"])
	require.Contains(t, f["cause"], "35d")
	require.Contains(t, f["remedy"], "more than 36d")
	require.Contains(t, e.run(t, "check", "--retry-horizon", "36d").stdout, "remedy:")

	failed(t, e.run(t, "check", "--retry-horizon", "35d", "--json"))
	e.ok(t, "check", "--retry-horizon", "34d")
	e.ok(t, "check", "--retry-horizon", "7d", "--retention", "7.5d")
	e.ok(t, "check", "--retry-horizon", "70d", "--retention", "0")
}
