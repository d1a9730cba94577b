package migrate_test

import (
	"context"
	"database/sql"
	"fmt"
	"io/fs"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// first is the dialect of the first release, which had one migration.
func first(t *testing.T, d dialect.Dialect) dialect.Dialect {
	const name = "00001_inbox_and_outbox.sql"
	text, err := fs.ReadFile(d.Migrations, name)
	require.NoError(t, err)
	d.Migrations = fstest.MapFS{name: {Data: text}}
	return d
}

const (
	byAge = `SELECT coalesce(string_agg(c.relname || ' ' || m.amname || CASE WHEN i.indisvalid THEN '' ELSE ' invalid' END, ', ' ORDER BY c.relname), '')
		FROM pg_index AS i JOIN pg_class AS c ON c.oid = i.indexrelid JOIN pg_am AS m ON m.oid = c.relam
		JOIN pg_attribute AS a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
		WHERE a.attname = 'recorded_at'`
	withoutBTree, withBTree = "", "inbox_messages_handled btree"

	version = `SELECT max(version_id)::text FROM inbox_schema_history`
)

func read(t *testing.T, db *sql.DB, query string) (value string) {
	t.Helper()
	require.NoError(t, db.QueryRow(query).Scan(&value))
	return value
}

func execute(t *testing.T, db interface {
	Exec(query string, args ...any) (sql.Result, error)
}, statement string) {
	t.Helper()
	_, err := db.Exec(statement)
	require.NoError(t, err)
}

var ofAge = regexp.MustCompile(`recorded_at|_handled`)

// requireMissing counts the statements for the index of migration 2.
func requireMissing(t *testing.T, db *sql.DB, d dialect.Dialect, n int) {
	t.Helper()
	missing, err := migrate.MissingIndexes(t.Context(), db, d)
	require.NoError(t, err)
	missing = slices.DeleteFunc(missing, func(s string) bool { return !ofAge.MatchString(s) })
	require.Len(t, missing, n, missing)
}

// work handles messages until it is stopped.
func work(t *testing.T, unit *uow.UnitOfWork) (handled *atomic.Int64, stop func()) {
	in := inboxstore.New(unit)
	handled = new(atomic.Int64)
	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil {
			assert.NoError(t, unit.Do(context.WithoutCancel(ctx), func(ctx context.Context) error {
				outcome, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: fmt.Sprint(handled.Load())})
				assert.Equal(t, inbox.Fresh, outcome)
				return err
			}))
			handled.Add(1)
		}
	})

	return handled, func() { cancel(); done.Wait() }
}

func waits(t *testing.T, db *sql.DB) bool {
	return read(t, db, `SELECT count(*)::text FROM pg_stat_activity WHERE datname = current_database() AND query LIKE '%INDEX CONCURRENTLY%' AND wait_event_type = 'Lock'`) != "0"
}

func awaitBuild(t *testing.T, db *sql.DB) {
	t.Helper()
	testutil.Eventually(t, "an index build that waits for a lock", func() bool { return waits(t, db) })
}

// BackTo reverts migrations down to version 1, which keeps the tables. It fails if a newer release has
// migrated them.
func TestD3_BackToAnyVersion(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, 1), "there is nothing")
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		execute(t, db, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'order')`)

		for range 2 {
			for range 2 {
				require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, 1))
				require.Equal(t, "1", read(t, db, `SELECT CAST(max(version_id) AS text) FROM inbox_schema_history`))
				require.Equal(t, "order", read(t, db, `SELECT message_id FROM inbox_messages`))
			}

			require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		}

		require.ErrorContains(t, migrate.BackTo(t.Context(), db, d.dialect, 0), "must be at least 1")
		before := d.has(t, db)
		require.NoError(t, migrate.Up(t.Context(), db, next(t, d.dialect, "00098_newer.sql", `SELECT 1;`)))
		require.ErrorContains(t, migrate.BackTo(t.Context(), db, d.dialect, 1), "a newer release has migrated the tables")
		require.Equal(t, before, d.has(t, db))
	})
}

// Up builds the index of a large table before migration 11, while the previous release can still write.
func TestD3_IndexOfALargeTablePrecedesTheConversion(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	db := open(t, "postgres", dsn, 1)
	service := open(t, "postgres", dsn, 2)
	require.NoError(t, migrate.Up(t.Context(), db, first(t, dialect.Postgres)))
	execute(t, db, `INSERT INTO inbox_messages (consumer, message_id) SELECT 'billing', n || repeat('x', 500) FROM generate_series(1, 20000) AS n`)

	slow, err := service.Begin()
	require.NoError(t, err)
	defer func() { _ = slow.Rollback() }()
	execute(t, slow, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'slow')`)

	migrated := make(chan error, 1)
	go func() { migrated <- migrate.Up(t.Context(), db, dialect.Postgres) }()
	awaitBuild(t, service)

	execute(t, service, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'during the build')`)
	require.Equal(t, "10", read(t, service, version))

	require.NoError(t, slow.Commit())
	require.NoError(t, <-migrated)
	require.Equal(t, withBTree, read(t, db, byAge))
}

// The definitions of migration 5 name a column that migration 11 renames.
func TestD3_DroppedIndexIsBuiltInBothVersions(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openMigrated(t, d)
		require.NoError(t, migrate.Throttle(t.Context(), db, d.dialect))
		const drop = `DROP INDEX outbox_messages_topic; DROP INDEX inbox_stored_tenant_key`

		complete := d.has(t, db)
		execute(t, db, drop)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		require.ElementsMatch(t, complete, d.has(t, db))

		require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, 10))
		execute(t, db, drop)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
		require.ElementsMatch(t, complete, d.has(t, db))
	})
}

// Tables in later schemas of search_path belong to another service and must not change.
func TestD3_IndexesBesideANeighbour(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	public := open(t, "postgres", dsn, 1)
	require.NoError(t, migrate.Up(t.Context(), public, dialect.Postgres))
	execute(t, public, `CREATE SCHEMA app`)
	own := open(t, "postgres", dsn+"&search_path=app,public", 1)
	neighbours := `SELECT string_agg(indexname, ', ' ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'public'`
	before := read(t, public, neighbours)

	for range 2 {
		require.NoError(t, migrate.BackTo(t.Context(), own, dialect.Postgres, 1))
		require.NoError(t, migrate.Up(t.Context(), own, dialect.Postgres))
		require.NoError(t, migrate.BuildIndexes(t.Context(), own, dialect.Postgres))
		require.NoError(t, migrate.BackTo(t.Context(), own, dialect.Postgres, 1))
		require.NoError(t, migrate.Down(t.Context(), own, dialect.Postgres))
	}

	require.Equal(t, before, read(t, public, neighbours))
}

// Every partition gets the index, including a partition that is added later.
func TestD3_IndexesOfAPartitionedInbox(t *testing.T) {
	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	require.NoError(t, migrate.Up(t.Context(), db, first(t, dialect.Postgres)))

	execute(t, db, `ALTER TABLE inbox_messages RENAME TO rest;
		CREATE TABLE inbox_messages (LIKE rest INCLUDING DEFAULTS INCLUDING CONSTRAINTS) PARTITION BY LIST (consumer);
		ALTER TABLE inbox_messages ATTACH PARTITION rest DEFAULT;
		INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'order')`)

	back := func() {
		t.Helper()
		requireMissing(t, db, dialect.Postgres, 0)
		require.NoError(t, migrate.BackTo(t.Context(), db, dialect.Postgres, 1))
		require.NotContains(t, read(t, db, byAge), "btree")
	}

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	requireMissing(t, db, dialect.Postgres, 0)

	execute(t, db, `CREATE TABLE later PARTITION OF inbox_messages FOR VALUES IN ('shipping')`)
	requireMissing(t, db, dialect.Postgres, 1)
	require.NoError(t, migrate.BuildIndexes(t.Context(), db, dialect.Postgres))
	back()
	text, err := migrate.Print(dialect.Postgres)
	require.NoError(t, err)

	execute(t, db, text[strings.Index(text, "-- 00002_"):strings.Index(text, "-- 00011_")]) // as an external migration tool would
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	back()
}

// A snapshot can still contain an index that another session has dropped. The open transaction forces that.
func TestD3_IndexThatWasJustDroppedIsNotDroppedAgain(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	db := open(t, "postgres", dsn, 1)
	other := open(t, "postgres", dsn, 1)
	require.NoError(t, migrate.Up(t.Context(), other, dialect.Postgres))
	execute(t, other, `UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'inbox_messages_handled'::regclass`)
	execute(t, db, `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`)
	execute(t, other, `DROP INDEX inbox_messages_handled`)

	statements, err := migrate.MissingIndexes(t.Context(), db, dialect.Postgres)
	require.NoError(t, err)
	require.Len(t, statements, 1)
	require.Contains(t, statements[0], "CREATE INDEX")
}

// Processes that start concurrently on the first release's tables build only one index.
func TestD3_IndexesByManyAtOnce(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	db := open(t, "postgres", dsn, 1)
	require.NoError(t, migrate.Up(t.Context(), db, first(t, dialect.Postgres)))
	execute(t, db, `INSERT INTO inbox_messages (consumer, message_id) SELECT 'billing', n FROM generate_series(1, 20000) AS n`)

	var all sync.WaitGroup
	for n := range 6 {
		step := migrate.Up
		pool := open(t, "postgres", dsn, 1)
		if n%2 == 1 {
			step = migrate.BuildIndexes
		}
		all.Go(func() { assert.NoError(t, step(t.Context(), pool, dialect.Postgres)) })
	}

	all.Wait()
	require.NoError(t, migrate.BuildIndexes(t.Context(), db, dialect.Postgres))
	require.NotContains(t, read(t, db, byAge), "invalid")
	require.Contains(t, read(t, db, byAge), "btree")
	requireMissing(t, open(t, "postgres", dsn+"&quote_all_identifiers=on", 1), dialect.Postgres, 0)
}

// User-defined indexes are preserved. If such an index is equivalent, the migration builds no other.
func TestD3_IndexesOfTheOwnersOwn(t *testing.T) {
	for name, c := range map[string]struct{ index, left string }{
		"of the same use":         {`CREATE INDEX mine ON inbox_messages (recorded_at)`, "mine btree"},
		"of another use":          {`CREATE INDEX mine ON inbox_messages (recorded_at) WHERE state = 'l'`, withBTree + ", mine btree"},
		"of the migration's name": {`CREATE INDEX inbox_messages_handled ON inbox_messages (tenant_id)`, "inbox_messages_recorded_at_idx btree"},
	} {
		t.Run(name, func(t *testing.T) {
			db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
			require.NoError(t, migrate.Up(t.Context(), db, first(t, dialect.Postgres)))
			execute(t, db, c.index)
			indexes := `SELECT count(*)::text FROM pg_indexes WHERE schemaname = 'public'`
			before := read(t, db, indexes)

			require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
			require.Equal(t, c.left, read(t, db, byAge))

			require.NoError(t, migrate.BackTo(t.Context(), db, dialect.Postgres, 1))
			require.Equal(t, before, read(t, db, indexes))
		})
	}
}

// An external tool can run the down migration, from migrate.FS with a custom schema or from the unmodified file.
func TestD3_OneStepBackByTheFile(t *testing.T) {
	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	execute(t, db, `CREATE SCHEMA app`)

	for _, names := range []dialect.Names{{}, {Schema: "app", Inbox: "taken"}} {
		d := dialect.Postgres.WithNames(names)
		tree, err := migrate.FS(d)
		require.NoError(t, err)

		if names.Schema == "" {
			tree = d.Migrations
		}

		var down string
		for _, name := range []string{"00001_inbox_and_outbox.sql", "00002_handled_messages_by_age.sql"} {
			text, err := fs.ReadFile(tree, name)
			require.NoError(t, err)
			var up string
			up, down, _ = strings.Cut(string(text), "-- +goose Down")
			execute(t, db, up)
		}

		requireMissing(t, db, d, 0)
		execute(t, db, down)
		require.NotContains(t, read(t, db, byAge), "btree")
		requireMissing(t, db, d, 1)
	}
}

// A newer release may have replaced the index, so this release does not rebuild it on a newer schema.
func TestD3_IndexThatALaterReleaseReplaces(t *testing.T) {
	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	require.NoError(t, migrate.Up(t.Context(), db, next(t, dialect.Postgres, "00098_later.sql", `SELECT 1;`)))
	execute(t, db, `DROP INDEX inbox_messages_handled`)

	for range 2 {
		require.Equal(t, withoutBTree, read(t, db, byAge))
		requireMissing(t, db, dialect.Postgres, 0)
		require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
		require.NoError(t, migrate.BuildIndexes(t.Context(), db, dialect.Postgres))
	}
}

// A role without DDL privileges can call Up, which fails only if something is pending.
func TestD3_RoleThatMayOnlyChangeRows(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	address, err := url.Parse(dsn)
	require.NoError(t, err)
	role := "service_" + strings.Trim(address.Path, "/") // role names are shared by all databases of a server

	owner := open(t, "postgres", dsn, 1)
	require.NoError(t, migrate.Up(t.Context(), owner, dialect.Postgres))
	execute(t, owner, `REVOKE CREATE ON SCHEMA public FROM PUBLIC`) // the default since Postgres 15
	execute(t, owner, `CREATE ROLE `+role+` LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO `+role)

	address.User = url.User(role)
	service := open(t, "postgres", address.String(), 1)
	require.NoError(t, migrate.Up(t.Context(), service, dialect.Postgres))

	execute(t, owner, `DROP INDEX inbox_messages_handled`)
	require.ErrorContains(t, migrate.Up(t.Context(), service, dialect.Postgres), "must be owner")
	require.NoError(t, migrate.BuildIndexes(t.Context(), owner, dialect.Postgres))

	for _, applied := range []int64{10, 5} {
		require.NoError(t, migrate.BackTo(t.Context(), owner, dialect.Postgres, applied))

		require.ErrorContains(t, migrate.Up(t.Context(), service, dialect.Postgres), "permission denied")
		require.Equal(t, applied, latestMigration(t, owner, dialect.Postgres))
	}
}
