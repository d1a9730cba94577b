//go:build extended

package indexes_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// If this test fails after a migration has added a table, add it to own_table in database.sql.
func TestAccessCheckCoversEveryTable(t *testing.T) {
	t.Parallel()

	for _, names := range []dialect.Names{{}, {Schema: "app", Inbox: "taken", Stored: "order", Version: "v"}} {
		db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
		d := dialect.Postgres.WithNames(names)
		execute(t, db, `CREATE SCHEMA app; CREATE TABLE unrelated (); GRANT SELECT ON unrelated TO PUBLIC; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC`)
		require.NoError(t, migrate.Up(t.Context(), db, d))
		require.NoError(t, migrate.Throttle(t.Context(), db, d))
		queries, err := d.Queries("database.sql")
		require.NoError(t, err)

		remedy := func() (remedy string, err error) {
			err = db.QueryRow(`SELECT remedy FROM (` + queries["list_notices"] + `) AS n(name, cause, remedy) WHERE name = 'access'`).Scan(&remedy)
			return remedy, err
		}

		for _, grant := range []string{
			`SELECT 1`, // the default privileges
			`GRANT SELECT (payload) ON outbox_messages TO PUBLIC`,
			`DROP TABLE inbox_failures; CREATE TABLE inbox_failures (consumer text) PARTITION BY LIST (consumer);
			 CREATE TABLE rest PARTITION OF inbox_failures DEFAULT`,
		} {
			execute(t, db, d.Rewrite(grant))
			advice, err := remedy()
			require.NoError(t, err, grant)
			execute(t, db, advice[strings.Index(advice, "REVOKE"):])
			require.Equal(t, "unrelated", read(t, db, `SELECT string_agg(relname, ', ') FROM pg_class
				WHERE relnamespace IN ('public'::regnamespace, 'app'::regnamespace) AND relkind IN ('r', 'p')
				  AND (has_table_privilege('public', oid, 'SELECT') OR has_any_column_privilege('public', oid, 'SELECT'))`), grant)

			_, err = remedy()
			require.ErrorIs(t, err, sql.ErrNoRows)
		}
	}
}
