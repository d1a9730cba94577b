//go:build extended

package cli_test

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// D3: "migrate down --to" preserves all messages and cannot roll back the first migration. The status
// command then reports the missing index.
func TestD3_CLITakesBackOneMigration(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	_, err := db.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'order')`)
	require.NoError(t, err)

	tool := buildCLI(t).on(dsn)
	missing := func() []string {
		t.Helper()
		var status struct {
			MissingIndexes []string `json:"missing_indexes"`
		}
		_, stdout, _ := tool.run(t, "migrate", "status", "--json")
		require.NoError(t, json.Unmarshal([]byte(stdout), &status))
		return status.MissingIndexes
	}

	require.Empty(t, missing())
	code, _, stderr := tool.run(t, "migrate", "down", "--to", "1")
	require.Equal(t, 2, code)
	require.Contains(t, stderr, "No messages will be deleted")
	require.Empty(t, missing(), "nobody has said yes")

	code, _, stderr = tool.run(t, "migrate", "down", "--to", "0", "--yes")
	require.Equal(t, 2, code)
	require.Contains(t, stderr, "1 or more")

	code, result, stderr := tool.run(t, "migrate", "down", "--to", "10", "--yes")
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "set Retention in the earlier release")
	require.Contains(t, result, "\nGRANT SELECT, INSERT, UPDATE, DELETE ON public.inbox_stored_marks TO <role>;\n")
	require.Equal(t, 7, strings.Count(result, "GRANT "))

	const statement = `CREATE INDEX CONCURRENTLY IF NOT EXISTS "inbox_messages_handled" ON inbox_messages (recorded_at) WHERE state = 'p'`
	for range 2 {
		code, stdout, stderr := tool.run(t, "migrate", "down", "--to", "1", "--yes")
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, "The schema version is 1")
		require.Contains(t, stdout, "\n"+statement, "a statement has its own line, so it can be copied")
	}

	fixture.RequireRows(t, db, "inbox_messages", 1)

	role, roleDSN := fixture.RestrictedRole(t, db, dsn)
	_, err = db.Exec(`GRANT SELECT ON inbox_schema TO ` + role)
	require.NoError(t, err)
	code, stdout, stderr := tool.on(roleDSN).run(t, "migrate", "status")
	require.Equal(t, 1, code, stderr)
	require.Contains(t, stdout, statement, "the service's own role need not read goose's table")

	_, err = db.Exec(`GRANT ALL ON ALL TABLES IN SCHEMA public TO ` + role)
	require.NoError(t, err)
	code, stdout, stderr = tool.on(roleDSN).run(t, "migrate", "up")
	require.Equal(t, 1, code, stdout)
	require.Contains(t, stderr, "permission denied")
	require.Contains(t, missing(), statement)
	require.Contains(t, strings.Join(missing(), "\n"), "ON outbox_messages", "the indexes of migration 5")

	for range 2 {
		code, stdout, stderr := tool.run(t, "migrate", "up")
		require.Zero(t, code, stderr)
		require.Equal(t, "The schema is up to date. All migrations are applied (latest: 15).\n", stdout)
		require.Empty(t, missing())
	}

	_, _, stderr = tool.run(t, "migrate", "down", "--to", "15", "--yes")
	require.Contains(t, stderr, "Nothing to roll back")
}

// D3: the CLI does not migrate tables that another tool created, but prints the SQL for that tool to run.
func TestD3_CLIOnTablesOfAnotherTool(t *testing.T) {
	t.Parallel()

	for name, dsn := range map[string]string{"postgres": servicetest.PostgresDSN(t), "sqlite": "file:" + filepath.Join(t.TempDir(), "test.db")} {
		t.Run(name, func(t *testing.T) {
			driver := name
			tool := buildCLI(t).on(dsn)
			db, err := sqlx.Open(driver, dsn)
			require.NoError(t, err)
			defer db.Close()

			code, text, stderr := tool.run(t, "migrate", "print", "--dialect", name)
			require.Zero(t, code, stderr)

			_, err = db.Exec(text)
			require.NoError(t, err)

			for _, arguments := range [][]string{{"up"}, {"down", "--all", "--yes"}, {"down", "--to", "1", "--yes"}} {
				code, stdout, stderr := tool.run(t, append([]string{"migrate"}, arguments...)...)
				require.Equal(t, 1, code, "%s%s", stdout, stderr)
				require.Contains(t, stderr, "if another tool created them")
			}

			code, _, stderr = tool.run(t, "migrate", "status")
			require.Zero(t, code, stderr)
		})
	}
}
