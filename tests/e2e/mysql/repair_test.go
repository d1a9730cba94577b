//go:build extended

package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// D3: Up restores the version rows, also with a single connection and without autocommit.
func TestD3_UpRestoresVersionRows(t *testing.T) {
	for name, statements := range map[string][]string{
		"version":             {`TRUNCATE inbox_schema`},
		"history":             {`TRUNCATE inbox_schema_history`},
		"both":                {`TRUNCATE inbox_schema`, `TRUNCATE inbox_schema_history`},
		"both, without table": {`TRUNCATE inbox_schema`, `TRUNCATE inbox_schema_history`, `DROP TABLE inbox_failures`},
	} {
		t.Run(name, func(t *testing.T) {
			dsn := servicetest.MySQLDSN(t)
			db, err := sql.Open("mysql", dsn)
			require.NoError(t, err)
			defer db.Close()

			const describe = `SELECT CONCAT_WS(' ', (SELECT GROUP_CONCAT(version) FROM inbox_schema),
				(SELECT GROUP_CONCAT(version_id ORDER BY id) FROM inbox_schema_history), (SELECT COUNT(*) FROM inbox_failures))`
			var before, after string
			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			require.NoError(t, db.QueryRow(describe).Scan(&before))
			if name == "both, without table" { // only migration 1 can create the table, and it has those of version 1
				require.NoError(t, migrate.BackTo(t.Context(), db, dialect.MySQL, 10))
			}
			for _, statement := range statements {
				_, err := db.Exec(statement)
				require.NoError(t, err)
			}

			single, err := sql.Open("mysql", dsn)
			require.NoError(t, err)
			defer single.Close()
			single.SetMaxOpenConns(1)
			_, err = single.Exec(`SET autocommit = 0`)
			require.NoError(t, err)

			require.NoError(t, migrate.Up(t.Context(), single, dialect.MySQL))

			require.NoError(t, db.QueryRow(describe).Scan(&after))
			require.Equal(t, before, after)
		})
	}
}

// D3: the tables of a newer, incompatible release do not get this release's version rows.
func TestD3_UpDoesNotRestoreTheVersionOfIncompatibleTables(t *testing.T) {
	for name, change := range map[string]string{
		"renamed column":                   `RENAME COLUMN source TO origin`,
		"renamed column and dropped index": `RENAME COLUMN source TO origin, DROP INDEX outbox_messages_finished`,
	} {
		t.Run(name, func(t *testing.T) {
			db, err := sql.Open("mysql", servicetest.MySQLDSN(t))
			require.NoError(t, err)
			defer db.Close()

			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			for _, statement := range []string{`ALTER TABLE outbox_messages ` + change, `TRUNCATE inbox_schema`, `TRUNCATE inbox_schema_history`} {
				_, err := db.Exec(statement)
				require.NoError(t, err)
			}

			require.ErrorContains(t, migrate.Up(t.Context(), db, dialect.MySQL), "if a newer release has migrated the tables")

			var rows int
			require.NoError(t, db.QueryRow(`SELECT (SELECT COUNT(*) FROM inbox_schema) + (SELECT COUNT(*) FROM inbox_schema_history)`).Scan(&rows))
			require.Zero(t, rows)
		})
	}
}
