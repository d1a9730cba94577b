//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const costFile = "00005_cost_indexes.sql"

func eachOf(t *testing.T, list []database, run func(t *testing.T, d database)) {
	t.Parallel()
	for _, d := range list {
		t.Run(d.name, func(t *testing.T) { t.Parallel(); run(t, d) })
	}
}

func missing(t *testing.T, db *sql.DB, d dialect.Dialect) []string {
	t.Helper()
	statements, err := migrate.MissingIndexes(t.Context(), db, d)
	require.NoError(t, err)
	return statements
}

// hasIndexes reports whether the startup check accepts the tables.
func hasIndexes(t *testing.T, db *sql.DB, d dialect.Dialect) bool {
	t.Helper()
	return schema.Check(t.Context(), uow.New(uow.SQL(db), d), schema.Needs{Inbox: true, Outbox: true}) == nil
}

// requireIndexed checks whether package migrate finds all indexes, and that the startup check agrees.
func requireIndexed(t *testing.T, db *sql.DB, d dialect.Dialect, want bool) {
	t.Helper()
	statements := missing(t, db, d)
	require.Equal(t, want, len(statements) == 0, "%q", statements)

	if read(t, db, d.Rewrite(`SELECT version FROM inbox_schema`)) == fmt.Sprint(dialect.SchemaVersion) {
		require.Equal(t, want, hasIndexes(t, db, d), "the startup check")
	}
}

// costSections returns the statements of the up migration, and the text of the down migration.
func costSections(t *testing.T, d dialect.Dialect) (up []string, down string) {
	tree, err := migrate.FS(d)
	require.NoError(t, err)
	text, err := fs.ReadFile(tree, costFile)
	require.NoError(t, err)
	before, down, _ := strings.Cut(string(text), "-- +goose Down")
	before = strings.TrimSpace(regexp.MustCompile(`(?m)^--.*`).ReplaceAllString(before, ""))
	return strings.Split(strings.TrimSuffix(before, ";"), ";"), down
}

func upTo4(t *testing.T, db *sql.DB, d dialect.Dialect) {
	t.Helper()
	require.NoError(t, migrate.Up(t.Context(), db, d))
	require.NoError(t, migrate.BackTo(t.Context(), db, d, 4))
}

// D3: a new database has every index in the migration's file, and the startup check requires each of them.
func TestD3_EveryIndexOfTheFileIsBuiltAndChecked(t *testing.T) {
	eachOf(t, everyDialect, func(t *testing.T, base database) {
		driver, dsn := base.locate(t)
		db := open(t, driver, dsn, 1)
		names := dialect.Names{Inbox: "taken", Failures: "failed", Version: "v", Stored: "order", Outbox: strings.Repeat("o", 38) + "_1"}
		switch base.name {
		case "pq":
			execute(t, db, `CREATE SCHEMA app`)
			names.Schema = "app"
		case "mysql":
			names.Schema = read(t, open(t, driver, servicetest.MySQLDSN(t), 1), `SELECT DATABASE()`)
		}

		d := base.dialect.WithNames(names)
		require.False(t, hasIndexes(t, db, d), "there are no tables")
		require.Empty(t, missing(t, db, d))

		require.NoError(t, migrate.Up(t.Context(), db, d))
		require.NoError(t, migrate.Up(t.Context(), db, base.dialect))
		requireIndexed(t, db, d, true)

		up, _ := costSections(t, d)
		for _, statement := range up {
			m := regexp.MustCompile(`^\s*CREATE INDEX (?:IF NOT EXISTS )?(\S+) ON (\S+)`).FindStringSubmatch(statement)
			require.NotNil(t, m, "Up runs only the CREATE INDEX statements of this file: %s", statement)

			execute(t, db, `DROP INDEX `+map[string]string{"sqlite": m[1], "pq": "app." + m[1], "mysql": m[1] + " ON " + m[2]}[base.name])
			require.False(t, hasIndexes(t, db, d), m[1])

			statements := missing(t, db, d)
			require.Len(t, statements, 1)
			require.NotContains(t, statements[0], "\n")

			execute(t, db, statements[0])
			requireIndexed(t, db, d, true)
		}

		require.NoError(t, migrate.BackTo(t.Context(), db, d, 4))
		require.Len(t, missing(t, db, d), len(up), "only the indexes of migration 5 are dropped")
		requireIndexed(t, db, base.dialect, true)
	})
}

// D3: Up builds the indexes of a large table, also if several processes run it together.
func TestD3_LargeOutboxIsIndexed(t *testing.T) {
	const rows = `(WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 101) SELECT a.n * 1000 + b.n AS n FROM r AS a, r AS b) AS numbers`
	eachOf(t, everyDialect, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		upTo4(t, db, d.dialect)
		execute(t, db, `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) SELECT n, 'orders', n, `+
			map[string]string{"sqlite": `'', '{}', 0`, "pq": `repeat('x', 900)::bytea, '{}', now()`, "mysql": `'', '{}', 0`}[d.name]+` FROM `+rows)

		var all sync.WaitGroup
		for range 2 {
			pool := open(t, driver, dsn, 1)
			all.Go(func() { assert.NoError(t, migrate.Up(t.Context(), pool, d.dialect)) })
		}

		all.Wait()
		requireIndexed(t, db, d.dialect, true)
	})
}

// D3: other writers do not queue behind a build that waits for an open transaction. An
// interrupted build can be repeated.
func TestD3_IndexesBesideAnOpenWriter(t *testing.T) {
	servers := everyDialect[1:] // SQLite has one writer at a time
	eachOf(t, servers, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		service := open(t, driver, dsn, 2)
		const insert = `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at) VALUES (%[1]d, 'orders', '%[1]d', '', '{}', %s)`

		due := "now()"
		waiting := func() bool { return waits(t, service) }
		if d.name == "mysql" {
			due = "0"
			waiting = func() bool {
				return read(t, service, `SELECT COUNT(*) FROM information_schema.processlist WHERE db = DATABASE() AND state LIKE '%metadata lock'`) != "0"
			}
		}

		upTo4(t, db, d.dialect)
		slow, err := service.Begin()
		require.NoError(t, err)
		defer func() { _ = slow.Rollback() }()

		execute(t, slow, fmt.Sprintf(insert, 1, due))

		ctx, interrupt := context.WithCancel(t.Context())
		built := make(chan error, 1)
		go func() { built <- migrate.Up(ctx, db, d.dialect) }()
		testutil.Eventually(t, "the index build to wait for the transaction", waiting)

		execute(t, service, fmt.Sprintf(insert, 2, due))
		interrupt()
		require.Error(t, <-built)
		require.False(t, hasIndexes(t, db, d.dialect))

		require.NoError(t, slow.Commit())
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		requireIndexed(t, db, d.dialect, true)
	})
}

// D3: every partition gets the indexes, even if the former table still has their names. Another
// tool can then apply and revert the file in a transaction.
func TestD3_IndexesOfAPartitionedOutbox(t *testing.T) {
	t.Parallel()

	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	d := dialect.Postgres.WithNames(dialect.Names{Schema: "app"})
	execute(t, db, `CREATE SCHEMA app`)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	require.NoError(t, migrate.Up(t.Context(), db, d))
	require.NoError(t, migrate.BackTo(t.Context(), db, d, 10))

	execute(t, db, `ALTER TABLE app.outbox_messages RENAME TO former;
		CREATE TABLE app.outbox_messages (LIKE app.former INCLUDING DEFAULTS) PARTITION BY LIST (topic);
		CREATE TABLE app.orders PARTITION OF app.outbox_messages FOR VALUES IN ('orders');
		CREATE TABLE app.rest PARTITION OF app.outbox_messages DEFAULT PARTITION BY LIST (tenant_id);
		CREATE TABLE app.acme PARTITION OF app.rest FOR VALUES IN ('acme')`)

	requireIndexed(t, db, d, false)
	require.NoError(t, migrate.BuildIndexes(t.Context(), db, d))
	requireIndexed(t, db, d, true)

	execute(t, db, `DROP TABLE app.former; CREATE TABLE app.later PARTITION OF app.rest DEFAULT`)
	requireIndexed(t, db, d, false)
	require.NoError(t, migrate.BuildIndexes(t.Context(), db, d))
	requireIndexed(t, db, d, true)

	const indexes = `SELECT count(*) FROM pg_indexes WHERE tablename IN ('outbox_messages', 'orders', 'rest', 'acme', 'later', 'last') AND schemaname = 'app'`
	up, down := costSections(t, d)
	for _, revert := range []func(){
		func() { execute(t, db, `BEGIN;`+down+`COMMIT`) },
		func() { require.NoError(t, migrate.BackTo(t.Context(), db, d, 4)) },
	} {
		execute(t, db, `BEGIN;`+strings.Join(up, ";")+`; COMMIT`)
		execute(t, db, `CREATE TABLE IF NOT EXISTS app.last PARTITION OF app.outbox_messages FOR VALUES IN ('last')`)
		requireIndexed(t, db, d, true)

		revert()
		require.Equal(t, "0", read(t, db, indexes))
		require.Len(t, missing(t, db, d), len(up)+3*strings.Count(strings.Join(up, ""), `ON "app"."outbox_messages"`))
		requireIndexed(t, db, dialect.Postgres, true)
	}
}
