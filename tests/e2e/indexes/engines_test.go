//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// edited returns a copy of tree in which text is replaced in one file.
func edited(t *testing.T, tree fs.FS, file, text, replacement string) fs.FS {
	names, err := fs.Glob(tree, "*.sql")
	require.NoError(t, err)

	files := fstest.MapFS{}
	for _, name := range names {
		data, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: data}
	}

	require.Contains(t, string(files[file].Data), text)
	files[file].Data = []byte(strings.Replace(string(files[file].Data), text, replacement, 1))
	return files
}

// reporting returns a dialect whose read_server_version statement selects expression.
func reporting(t *testing.T, d dialect.Dialect, expression string) dialect.Dialect {
	queries, err := d.Queries("database.sql")
	require.NoError(t, err)
	d.SQL = edited(t, d.SQL, "database.sql", queries["read_server_version"], "SELECT "+expression)
	return d
}

// asUnsupported returns a dialect that reports the version of an unsupported engine, and the text that names it.
func asUnsupported(t *testing.T, d dialect.Dialect) (_ dialect.Dialect, cause string) {
	if d.Name == dialect.MySQL.Name {
		return reporting(t, d, "'8.0.11-TiDB-v8.5.6'"), "the server is TiDB"
	}
	return reporting(t, d, "'CockroachDB CCL v25.4.0 (x86_64-pc-linux-gnu)'"), "the server is CockroachDB"
}

func readCommitted(db *sql.DB, d dialect.Dialect) *uow.UnitOfWork {
	return uow.New(uow.SQL(db, uow.Unprepared()), d).WithIsolation(sql.LevelReadCommitted)
}

// engineWarnings starts and stops a strict router, and returns the fields of its warnings about the engine.
func engineWarnings(t *testing.T, db *sql.DB, d dialect.Dialect) (warnings []watermill.LogFields) {
	t.Helper()

	logger := watermill.NewCaptureLogger()
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(readCommitted(db, d)), Strict: true,
		AcceptWarnings: []string{"database_can_lose_messages"}, // the test servers are not durable
	}, logger)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", gochannel.NewGoChannel(gochannel.Config{}, nil), func(*message.Message) error { return nil })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)
	cancel()
	require.NoError(t, running.Wait())

	for _, line := range append(logger.Captured()[watermill.InfoLogLevel], logger.Captured()[watermill.ErrorLogLevel]...) {
		require.NotEqual(t, "database_settings_check_failed", line.Fields["event"])
		if line.Fields["check"] == "engine" {
			warnings = append(warnings, line.Fields)
		}
	}

	return warnings
}

func TestA27_UnsupportedEngineOnlyWarns(t *testing.T) {
	eachOf(t, everyDialect[1:], func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 4)
		unsupported, cause := asUnsupported(t, d.dialect)
		require.NoError(t, migrate.Up(t.Context(), db, unsupported))

		warnings := engineWarnings(t, db, unsupported)
		require.Len(t, warnings, 1)
		require.Equal(t, "database_unsupported", warnings[0]["event"])
		require.Contains(t, warnings[0]["cause"], cause)
		require.Contains(t, warnings[0]["remedy"], "docs/databases.md#tested-versions")

		require.Empty(t, engineWarnings(t, db, d.dialect), "the real version")
		require.Empty(t, engineWarnings(t, db, reporting(t, d.dialect, "no_such_function()")))
	})
}

// imitateCitus gives a migrated database the catalog of Citus, which the test servers lack. A renamed extension stands
// in for it, so only the detection is tested.
func imitateCitus(t *testing.T) *sql.DB {
	db := open(t, "postgres", servicetest.PostgresDSN(t), 4)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	execute(t, db, `UPDATE pg_catalog.pg_extension SET extname = 'citus' WHERE extname = 'plpgsql'`)
	execute(t, db, `CREATE TABLE pg_dist_partition (logicalrelid regclass NOT NULL)`)
	return db
}

func TestA27_CitusWithoutDistributedTablesOnlyWarns(t *testing.T) {
	t.Parallel()
	db := imitateCitus(t)

	warnings := engineWarnings(t, db, dialect.Postgres)

	require.Len(t, warnings, 1)
	require.Equal(t, "database_unsupported", warnings[0]["event"])
	require.Equal(t, "the server is Citus, which is not supported", warnings[0]["cause"])
}

func TestA27_TablesThatCitusDistributesAreRejected(t *testing.T) {
	for _, table := range []string{"inbox_messages", "charges"} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			db := imitateCitus(t)
			execute(t, db, `CREATE TABLE charges (id text)`)
			execute(t, db, `INSERT INTO pg_dist_partition VALUES ('`+table+`')`)
			cfg := router.Config{Inbox: inboxstore.New(readCommitted(db, dialect.Postgres))}

			err := startRouter(t, cfg, router.SubscriberConfig{})
			require.ErrorContains(t, err, "Citus distributes tables, such as "+table)
			require.ErrorContains(t, err, "undistribute_table")
			require.ErrorContains(t, err, `AcceptWarnings: []string{"database_unsupported"}`)

			cfg.AcceptWarnings = []string{"database_unsupported"}
			require.NoError(t, startRouter(t, cfg, router.SubscriberConfig{}))
		})
	}
}

// Citus can crash on this read, so it must not even be planned unless the table has a suspicious trigger.
func TestA14_StartupReadsTheInboxOnlyForATrigger(t *testing.T) {
	t.Parallel()
	db := open(t, "postgres", servicetest.PostgresDSN(t), 1)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	d := dialect.Postgres
	d.SQL = edited(t, d.SQL, "inboxstore.sql", "FROM ONLY inbox_messages", "FROM ONLY no_such_table")
	require.NoError(t, inboxstore.New(readCommitted(db, d)).Check(t.Context()))
}

func TestA14_FailureNamesAnUnsupportedEngine(t *testing.T) {
	eachOf(t, everyDialect[1:], func(t *testing.T, base database) {
		driver, dsn := base.locate(t)
		db := open(t, driver, dsn, 1)
		// requireNamed checks that only an unsupported engine changes the error of run.
		requireNamed := func(d dialect.Dialect, original string, run func(dialect.Dialect) error) {
			t.Helper()
			plain := run(d)
			require.ErrorContains(t, plain, original)
			require.NotContains(t, plain.Error(), "the server is")
			require.EqualError(t, run(reporting(t, d, "no_such_function()")), plain.Error())

			unsupported, cause := asUnsupported(t, d)
			err := run(unsupported)
			require.ErrorContains(t, err, cause)
			require.ErrorContains(t, err, "docs/databases.md#tested-versions")
			require.ErrorContains(t, err, original)
			require.Equal(t, d.Classify(plain), d.Classify(err), "a server's error stays wrapped")
		}
		checkInbox := func(d dialect.Dialect) error { return inboxstore.New(readCommitted(db, d)).Check(t.Context()) }
		checkOutbox := func(d dialect.Dialect) error { return outboxstore.New(readCommitted(db, d)).Check(t.Context()) }

		d := base.dialect
		d.Migrations = edited(t, d.Migrations, "00001_inbox_and_outbox.sql", "-- +goose Up\n", "-- +goose Up\nSELECT 1 FROM no_such_table;\n")
		requireNamed(d, "no_such_table", func(d dialect.Dialect) error { return migrate.Up(t.Context(), db, d) })
		requireNamed(d, "the tables do not exist", checkInbox)
		requireNamed(d, "the tables do not exist", checkOutbox)

		d = base.dialect
		require.NoError(t, migrate.Up(t.Context(), db, d))
		d.SQL = edited(t, d.SQL, "database.sql", "-- name: read_isolation_level\n", "-- name: read_isolation_level\nSELECT 1 FROM no_such_table;\n-- name: unused\n")
		requireNamed(d, "no_such_table", checkInbox)
	})
}

// noReadOnly rejects read-only transactions, as TiDB does by default.
type noReadOnly struct{ uow.Beginner }

func (b noReadOnly) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	if opts.ReadOnly {
		return nil, errors.New("read-only transactions are not implemented")
	}
	return b.Beginner.Begin(ctx, opts)
}

func TestA14_EngineWithoutReadOnlyTransactionsIsNamed(t *testing.T) {
	eachOf(t, everyDialect[1:], func(t *testing.T, base database) {
		driver, dsn := base.locate(t)
		unsupported, cause := asUnsupported(t, base.dialect)
		work := uow.New(noReadOnly{uow.SQL(open(t, driver, dsn, 1))}, unsupported)
		require.ErrorContains(t, inboxstore.New(work).Check(t.Context()), cause)
		require.ErrorContains(t, outboxstore.New(work).Check(t.Context()), cause)
	})
}
