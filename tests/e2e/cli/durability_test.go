//go:build extended

package cli_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A3: a message is acked after its commit, but some database settings confirm a commit before it reaches the disk. Both
// startup and the check command report them and give the remedy. The router does not start.
func TestA3_CommitsThatAreNotDurable(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)

	postgres := func(setup string, parameter ...string) func(*testing.T) (string, string, dialect.Dialect) {
		return func(t *testing.T) (driver, dsn string, d dialect.Dialect) {
			db, dsn := fixture.OpenPostgresDSN(t)
			_, err := db.Exec(setup)
			require.NoError(t, err)
			if len(parameter) > 0 {
				dsn = fixture.WithParameter(t, dsn, parameter[0], parameter[1])
			}
			return "postgres", dsn, dialect.Postgres
		}
	}

	sqlite := func(pragmas string) func(*testing.T) (string, string, dialect.Dialect) {
		return func(t *testing.T) (driver, dsn string, d dialect.Dialect) {
			return "sqlite", "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(5000)" + pragmas, dialect.SQLite
		}
	}

	const wal = "&_pragma=journal_mode(WAL)"
	for name, c := range map[string]struct {
		open          func(*testing.T) (string, string, dialect.Dialect)
		cause, remedy string // empty if no warning is expected
	}{
		"Postgres": {postgres(""), "", ""},
		"Postgres by the connection string": {postgres("", "options", "-csynchronous_commit=off"),
			"synchronous_commit is off", "out of the connection string"},
		"Postgres by the database": {postgres(`DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET synchronous_commit = off', current_database()); END $$`),
			"synchronous_commit is off", "SET synchronous_commit = on"},
		"Postgres, unlogged table": {postgres(`ALTER TABLE inbox_messages SET UNLOGGED`), "inbox_messages is unlogged", "ALTER TABLE public.inbox_messages SET LOGGED"},
		"Postgres, unlogged partition": {postgres(`CREATE TABLE failures (LIKE inbox_failures) PARTITION BY LIST (consumer);
			CREATE UNLOGGED TABLE rest PARTITION OF failures DEFAULT; DROP TABLE inbox_failures; ALTER TABLE failures RENAME TO inbox_failures`),
			"public.rest is unlogged", "ALTER TABLE public.rest SET LOGGED"},
		"SQLite":            {sqlite(""), "", ""},
		"SQLite with a WAL": {sqlite(wal), "", ""},
		"SQLite, NORMAL":    {sqlite("&_pragma=synchronous(NORMAL)"), "", ""},
		"SQLite with a WAL, NORMAL": {sqlite(wal + "&_pragma=synchronous(NORMAL)"),
			"synchronous is NORMAL", "synchronous(FULL)"},
		"SQLite, OFF": {sqlite("&_pragma=synchronous(OFF)"), "synchronous is OFF", "synchronous(FULL)"},
	} {
		t.Run(name, func(t *testing.T) {
			driver, dsn, d := c.open(t)
			db, err := sqlx.Open(driver, dsn)
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close()) }()

			require.NoError(t, migrate.Up(t.Context(), db.DB, d))
			logger := watermill.NewCaptureLogger()
			work := uow.New(uow.SQLX(db), d)
			r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}, logger)
			require.NoError(t, err)

			if c.cause == "" {
				stop := testutil.Run(t, r)
				stop()
			} else {
				err := r.Run(t.Context())
				require.ErrorContains(t, err, c.cause)
				require.ErrorContains(t, err, c.remedy)
				require.ErrorContains(t, err, `AcceptWarnings: []string{"database_can_lose_messages"}`)
			}

			var logged []string
			for _, line := range logger.Captured()[watermill.ErrorLogLevel] {
				if line.Msg == "WARNING: the database can lose messages" {
					logged = append(logged, fmt.Sprint(line.Fields["cause"], "; ", line.Fields["remedy"]))
				}
			}

			code, stdout, stderr := tool.on(dsn).run(t, "check", "--json")
			require.Zero(t, code, "%s%s", stdout, stderr)

			var report struct{ Findings []cliFinding }
			require.NoError(t, json.Unmarshal([]byte(stdout), &report), stdout)

			var shown []string
			for _, f := range report.Findings {
				if f.Warning {
					shown = append(shown, f.Cause+"; "+f.Remedy)
				}
			}

			require.Equal(t, logged, shown)
			if c.cause == "" {
				require.Empty(t, logged)
				return
			}

			require.Len(t, logged, 1)
			require.Contains(t, logged[0], c.cause)
			require.Contains(t, logged[0], c.remedy)
		})
	}
}
