//go:build extended

package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

const upToDate = "The schema is up to date."

// D3: startup, check and status name an empty version table, and "migrate up" restores it without losing a message.
func TestD3_CLIRestoresTheVersion(t *testing.T) {
	t.Parallel()

	for _, emptied := range [][]string{{"inbox_schema"}, {"inbox_schema", "inbox_schema_history"}} {
		t.Run(strings.Join(emptied, " and "), func(t *testing.T) {
			onEveryDatabase(t, func(t *testing.T, d deployment) {
				d.succeed("migrate", "up")
				d.succeed("migrate", "throttle")
				d.accept("order")
				for _, table := range emptied {
					d.exec(`DELETE FROM ` + table)
				}

				d.requireStartupError("inbox_schema is empty", "watermill-inbox migrate up")
				require.Contains(t, d.exitWith(1, "check"), "inbox_schema is empty")
				require.Contains(t, d.exitWith(1, "migrate", "status"), "inbox_schema is empty")

				output := d.succeed("migrate", "up")
				require.Contains(t, output, upToDate)
				for _, table := range emptied {
					require.Contains(t, output, `target="restore the rows of `+table+`"`)
				}

				require.Contains(t, d.succeed("migrate", "throttle"), upToDate)
				d.requireHandled("order")
			})
		})
	}
}

// D3: services run without the history, so check and status only report that it is empty.
func TestD3_CLIRestoresTheHistory(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		d.succeed("migrate", "up")
		d.exec(`DELETE FROM inbox_schema_history`)

		d.accept("order")
		d.requireHandled("order")
		require.Contains(t, d.succeed("check"), "migration history is empty")
		require.Contains(t, d.succeed("migrate", "status"), "migration history is empty")

		require.Contains(t, d.succeed("migrate", "up"), upToDate)
		require.NotContains(t, d.succeed("check"), "migration history")
		require.Equal(t, 1, d.count("inbox_schema"))
	})
}

// D3: an empty history does not keep "migrate down" from dropping the tables, or from warning about pauses.
func TestD3_CLIRollsBackWithAnEmptyHistory(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		d.succeed("migrate", "up")
		d.exec(`DELETE FROM inbox_schema_history`)

		require.Contains(t, d.exitWith(2, "migrate", "down", "--to", "2"), "ends all pauses")
		require.Contains(t, d.succeed("migrate", "down", "--all", "--yes"), "The tables do not exist.")
	})
}

func TestD2_CLIRestoresVersionRowsUnderOtherNames(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		names := dialect.Names{Inbox: "order", Stored: "table", Failures: "from", Outbox: "select", Version: "app_version"}
		prefix := ""
		switch d.dialect.Name {
		case dialect.Postgres.Name:
			d.exec(`CREATE SCHEMA app`)
			names.Schema = "app"
			prefix = "app."
		case dialect.MySQL.Name:
			other := newDeployment(t, dialect.MySQL)
			require.NoError(t, other.db.QueryRow(`SELECT DATABASE()`).Scan(&names.Schema))
			prefix = names.Schema + "."
		}

		d.dialect = d.dialect.WithNames(names)
		d.tool = d.tool.on(d.dsn, "WATERMILL_INBOX_SCHEMA="+names.Schema,
			"WATERMILL_INBOX_TABLE_INBOX="+names.Inbox, "WATERMILL_INBOX_TABLE_STORED="+names.Stored,
			"WATERMILL_INBOX_TABLE_FAILURES="+names.Failures, "WATERMILL_INBOX_TABLE_OUTBOX="+names.Outbox,
			"WATERMILL_INBOX_TABLE_VERSION="+names.Version)

		d.succeed("migrate", "up")
		d.accept("order")
		d.exec(`DELETE FROM ` + prefix + `app_version`)
		d.exec(`DELETE FROM ` + prefix + `app_version_history`)
		d.requireStartupError("app_version is empty")

		require.Contains(t, d.succeed("migrate", "up"), upToDate)

		d.requireHandled("order")
	})
}

// D3: the tables of another tool get their version back, but no history.
func TestD3_CLIRestoresTheVersionForAnotherTool(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		d.succeed("migrate", "up")
		d.exec(`DROP TABLE inbox_schema_history`)
		d.exec(`DROP TABLE IF EXISTS inbox_schema_lock`)

		d.accept("order")
		status := d.succeed("migrate", "status")
		d.exec(`DELETE FROM inbox_schema`)
		d.requireStartupError("inbox_schema is empty", "watermill-inbox migrate up")

		d.succeed("migrate", "up")

		require.Equal(t, status, d.succeed("migrate", "status"))
		require.Contains(t, d.exitWith(1, "migrate", "up"), "if another tool created them")
		d.requireHandled("order")
	})
}

// D3: if the history has outlived the tables, "migrate up" gives a remedy other than itself.
func TestD3_CLIExplainsAHistoryWithoutTables(t *testing.T) {
	t.Parallel()

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		d.succeed("migrate", "up")
		d.exec(`CREATE TABLE saved_history AS SELECT * FROM inbox_schema_history WHERE version_id > 0`)
		d.succeed("migrate", "down", "--all", "--yes")
		d.exec(`INSERT INTO inbox_schema_history SELECT * FROM saved_history`)

		require.Contains(t, d.exitWith(1, "migrate", "up"), "also drop inbox_schema_history")

		d.exec(`DROP TABLE inbox_schema_history`)
		require.Contains(t, d.succeed("migrate", "up"), upToDate)
	})
}
