//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const (
	invalidIndexes = `SELECT count(*) FROM pg_index WHERE NOT indisvalid`
	timeouts       = `SELECT string_agg(concat_ws(' ', name, setting, source), ', ' ORDER BY name) FROM pg_settings WHERE name LIKE '%timeout'`
)

// postgresPools opens a pool of one connection with each driver.
var postgresPools = map[string]func(t *testing.T, dsn string) *sql.DB{
	"pq":  func(t *testing.T, dsn string) *sql.DB { return open(t, "postgres", dsn, 1) },
	"pgx": func(t *testing.T, dsn string) *sql.DB { return open(t, "pgx", dsn, 1) },
	"pgxpool": func(t *testing.T, dsn string) *sql.DB {
		pool, err := pgxpool.New(context.Background(), dsn+"&pool_max_conns=1")
		require.NoError(t, err)
		db := stdlib.OpenDBFromPool(pool)
		t.Cleanup(func() { require.NoError(t, db.Close()); pool.Close() })
		return db
	},
}

// lackingAnIndex migrates a database, drops one index, and gives later connections the settings.
func lackingAnIndex(t *testing.T, dsn string, settings ...string) (admin *sql.DB) {
	admin = open(t, "postgres", dsn+"&statement_timeout=0&lock_timeout=0", 2)
	require.NoError(t, migrate.Up(t.Context(), admin, dialect.Postgres))
	execute(t, admin, `DROP INDEX outbox_messages_topic`)
	for _, setting := range settings {
		execute(t, admin, `ALTER DATABASE `+read(t, admin, `SELECT current_database()`)+` SET `+setting)
	}
	return admin
}

// report begins a transaction whose snapshot delays index builds.
func report(t *testing.T, db *sql.DB, statement string) *sql.Tx {
	tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	require.NoError(t, err)
	execute(t, tx, statement)
	return tx
}

func build(ctx context.Context, db *sql.DB, d dialect.Dialect) <-chan error {
	built := make(chan error, 1)
	go func() { built <- migrate.BuildIndexes(ctx, db, d) }()
	return built
}

// awaitQuery waits until condition holds for a session of the database. It fails if the build ends first.
func awaitQuery(t *testing.T, admin *sql.DB, built <-chan error, condition string) {
	t.Helper()
	testutil.Eventually(t, "a session with "+condition, func() bool {
		return len(built) > 0 || read(t, admin, `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND `+condition) != "0"
	})
	if len(built) > 0 {
		t.Fatalf("the build ended early: %v", <-built)
	}
}

func TestD3_BuildOutlastsTheSessionsTimeouts(t *testing.T) {
	t.Parallel()

	for name, openPool := range postgresPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.PostgresDSN(t)
			admin := lackingAnIndex(t, dsn, `statement_timeout = '2s'`)

			db := openPool(t, dsn+"&lock_timeout=50")
			if read(t, db, `SELECT count(*) FROM pg_settings WHERE name = 'transaction_timeout'`) != "0" {
				execute(t, db, `SET transaction_timeout = '2s'`)
			}
			if name == "pgx" {
				execute(t, db, `SET lock_timeout = 70`)
			}

			before := read(t, db, timeouts)
			backup := report(t, admin, `SELECT count(*) FROM outbox_messages`)
			built := build(t.Context(), db, dialect.Postgres)
			awaitQuery(t, admin, built, `state = 'active' AND query LIKE 'CREATE INDEX%' AND query_start < now() - interval '2.2 s'`)
			require.NoError(t, backup.Commit())

			require.NoError(t, <-built)
			requireIndexed(t, admin, dialect.Postgres, true)
			require.Equal(t, before, read(t, db, timeouts))
		})
	}
}

func TestD3_InterruptedBuildLeavesNoInvalidIndex(t *testing.T) {
	t.Parallel()

	for name, openPool := range postgresPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.PostgresDSN(t)
			admin := lackingAnIndex(t, dsn, `statement_timeout = '1min'`)
			db := openPool(t, dsn)
			before := read(t, db, timeouts)
			report(t, admin, `SELECT 1`)
			ctx, interrupt := context.WithCancel(t.Context())
			built := build(ctx, db, dialect.Postgres)
			awaitQuery(t, admin, built, `query LIKE 'CREATE INDEX%' AND wait_event_type = 'Lock'`)

			interrupt()
			require.Error(t, <-built)
			require.Equal(t, "0", read(t, admin, invalidIndexes))
			require.Equal(t, before, read(t, db, timeouts))
		})
	}
}

// D8: a pooler's server connections keep their timeouts, so the build is retried after the transaction.
func TestD8_BuildBehindAPoolerWaitsForTransactions(t *testing.T) {
	t.Parallel()

	direct, through := servicetest.PgBouncerDSN(t)
	admin := lackingAnIndex(t, direct, `lock_timeout = '100ms'`)
	db := open(t, "postgres", through, 1)
	other := open(t, "postgres", through, 1)
	before := read(t, other, timeouts)
	backup := report(t, admin, `SELECT count(*) FROM outbox_messages`)
	built := build(t.Context(), db, dialect.Postgres)

	awaitQuery(t, admin, built, `query LIKE '%virtualtransaction IN%'`)
	require.Equal(t, before, read(t, other, timeouts))

	require.NoError(t, backup.Commit())
	require.NoError(t, <-built)
	requireIndexed(t, admin, dialect.Postgres, true)
	require.Equal(t, before, read(t, other, timeouts))
}

func TestD8_SlowBuildBehindAPoolerNamesTheRemedy(t *testing.T) {
	t.Parallel()

	direct, through := servicetest.PgBouncerDSN(t)
	admin := lackingAnIndex(t, direct, `statement_timeout = '1s'`)
	execute(t, admin, `CREATE FUNCTION linger() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1.1); END $$;
		CREATE EVENT TRIGGER linger ON ddl_command_end WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION linger()`)

	err := migrate.BuildIndexes(t.Context(), open(t, "postgres", through, 1), dialect.Postgres)
	require.ErrorContains(t, err, "connect directly to the server, and add statement_timeout=0 to the connection string")
	require.Equal(t, "0", read(t, admin, invalidIndexes))

	require.NoError(t, migrate.BuildIndexes(t.Context(), open(t, "postgres", direct+"&statement_timeout=0", 1), dialect.Postgres))
	requireIndexed(t, admin, dialect.Postgres, true)
}

func TestD3_MySQLBuildOutlastsTheSessionsTimeouts(t *testing.T) {
	t.Parallel()

	for _, setting := range []string{"max_statement_time=0.5", "readTimeout=500ms"} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.MySQLDSN(t)
			admin := open(t, "mysql", dsn, 2)
			if !strings.Contains(read(t, admin, `SELECT VERSION()`), "MariaDB") {
				t.Skip("this test needs MariaDB")
			}

			require.NoError(t, migrate.Up(t.Context(), admin, dialect.MySQL))
			execute(t, admin, `DROP INDEX inbox_stored_failed ON inbox_stored`)

			separator := "?"
			if strings.Contains(dsn, "?") {
				separator = "&"
			}

			db := open(t, "mysql", dsn+separator+setting, 1)
			const settings = `SELECT CONCAT(@@max_statement_time, ' ', @@lock_wait_timeout)`
			before := read(t, db, settings)

			// The lock wait stands for a slow build.
			backup := report(t, admin, `SELECT count(*) FROM inbox_stored`)
			built := build(t.Context(), db, dialect.MySQL)
			testutil.Eventually(t, "the index build to end or to run for 600 ms", func() bool {
				return len(built) > 0 || read(t, admin, `SELECT COUNT(*) FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE 'CREATE INDEX%' AND time_ms > 600`) != "0"
			})

			require.NoError(t, backup.Commit())

			if err := <-built; err != nil && strings.HasPrefix(setting, "readTimeout") { // the server may abort a lock wait without a client
				require.ErrorContains(t, err, "readTimeout, remove it")
			} else {
				require.NoError(t, err)
				requireIndexed(t, admin, dialect.MySQL, true)
			}

			require.Equal(t, before, read(t, db, settings))
		})
	}
}
