//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func openOne(t *testing.T, dsn string) *sql.DB { return openPool(t, dsn, 1) }

func openPool(t *testing.T, dsn string, connections int) *sql.DB {
	t.Helper()
	db, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func check(t *testing.T, db *sql.DB, d dialect.Dialect) error {
	t.Helper()
	work := uow.New(uow.SQL(db), d)
	if err := inboxstore.New(work).Check(t.Context()); err != nil {
		return err
	}
	return outboxstore.New(work).Check(t.Context())
}

func count(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRow(query).Scan(&n))
	return n
}

// indexed reports whether the indexes of migration 5 exist.
func indexed(t *testing.T, db *sql.DB, d dialect.Dialect) bool {
	missing, err := migrate.MissingIndexes(t.Context(), db, d)
	require.NoError(t, err)
	return len(missing) == 0
}

// D3: migrations need only one connection.
func TestD3_UpTwiceAndDown(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	for _, names := range []dialect.Names{{}, {Inbox: "taken", Outbox: "order", Version: "select"}} {
		d := dialect.MySQL.WithNames(names)
		db := openOne(t, dsn)
		require.ErrorContains(t, check(t, db, d), "run the migrations")

		for range 2 {
			require.NoError(t, migrate.Up(t.Context(), db, d))
			require.NoError(t, check(t, db, d))
		}

		version, err := migrate.Version(t.Context(), db, d)
		require.NoError(t, err)
		require.EqualValues(t, 15, version)
		require.True(t, indexed(t, db, d))

		require.NoError(t, migrate.BackTo(t.Context(), db, d, 1))
		require.False(t, indexed(t, db, d))

		for range 2 {
			require.NoError(t, migrate.Down(t.Context(), db, d))
		}

		require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()`), "nothing but goose's own is left")
		_, err = db.Exec("DROP TABLE " + d.Rewrite("inbox_schema_history"))
		require.NoError(t, err)
	}
}

func TestD3_ManyAtOnce(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	elsewhere := servicetest.MySQLDSN(t)
	db := openOne(t, dsn)
	var schema string
	require.NoError(t, db.QueryRow(`SELECT DATABASE()`).Scan(&schema))

	var all sync.WaitGroup
	for range 4 {
		here := openOne(t, dsn)
		there := openOne(t, elsewhere)
		all.Go(func() { assert.NoError(t, migrate.Up(t.Context(), here, dialect.MySQL)) })
		all.Go(func() {
			assert.NoError(t, migrate.Up(t.Context(), there, dialect.MySQL.WithNames(dialect.Names{Schema: schema})))
		})
	}

	all.Wait()
	require.NoError(t, check(t, db, dialect.MySQL))
	require.Equal(t, 16, count(t, db, `SELECT COUNT(*) FROM inbox_schema_history`))
}

// D3: concurrent migrations succeed although half of them are canceled once the first table exists.
func TestD3_SomeOfManyAreInterrupted(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	interrupted, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	var all sync.WaitGroup
	for i := range 8 {
		db := openOne(t, dsn)
		all.Go(func() {
			if i%2 == 0 {
				_ = migrate.Up(interrupted, db, dialect.MySQL)
			} else {
				assert.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			}
		})
	}

	db := openOne(t, dsn)
	for count(t, db, `SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()`) == 0 {
		runtime.Gosched()
	}

	interrupt()
	all.Wait()
	require.NoError(t, check(t, db, dialect.MySQL))
	require.Equal(t, 16, count(t, db, `SELECT COUNT(*) FROM inbox_schema_history`))
}

// D3: MySQL commits after each DDL statement, so a migration can stop halfway. Running it again completes it.
func TestD3_InterruptedMigrationIsRepeated(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	for _, interruption := range [][]string{
		{`DELETE FROM inbox_schema_history WHERE version_id >= 3`, `DROP TABLE outbox_messages_schedules`},
		{`DELETE FROM inbox_schema_history WHERE version_id >= 1`, `DROP TABLE outbox_messages`},
		{`DELETE FROM inbox_schema_history`, `DROP TABLE inbox_schema`}, // interrupted before the first history row
	} {
		require.NoError(t, migrate.BackTo(t.Context(), db, dialect.MySQL, 10))
		for _, statement := range interruption {
			_, err := db.Exec(statement)
			require.NoError(t, err)
		}

		require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
		require.NoError(t, check(t, db, dialect.MySQL))
		require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_schema`))
		require.Zero(t, count(t, db, `SELECT COUNT(*) FROM outbox_messages_schedules`))
	}
}

// D3: Up waits for another process's migration lock until the context is done, regardless of the driver's read timeout.
func TestD3_WaitingOutlastsTheReadTimeout(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	other := openOne(t, dsn)
	_, err := other.Exec(`DO GET_LOCK(SHA2(CONCAT('watermill-inbox ', DATABASE(), ' ', 'inbox_schema'), 224), 0)`)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()

	db := openOne(t, dsn+"?readTimeout=900ms")
	require.ErrorIs(t, migrate.Up(ctx, db, dialect.MySQL), context.DeadlineExceeded)
	require.Zero(t, count(t, other, `SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()`))
}

// D3: migration errors name the remedy. Up succeeds for a user without DDL privileges once another user has migrated.
func TestD3_RefusalsNameTheRemedy(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	owner := openOne(t, dsn)
	cfg, err := mysql.ParseDSN(dsn)
	require.NoError(t, err)

	nameless := cfg.Clone()
	nameless.DBName = ""

	user := "`" + cfg.DBName + "`@`%`"
	for _, statement := range []string{"CREATE USER " + user, "GRANT SELECT, INSERT, UPDATE, DELETE ON `" + cfg.DBName + "`.* TO " + user} {
		_, err := owner.Exec(statement)
		require.NoError(t, err)
	}

	defer func() {
		_, err := owner.Exec("DROP USER " + user)
		require.NoError(t, err)
	}()

	cfg.User = cfg.DBName
	cfg.Passwd = ""
	restricted := openOne(t, cfg.FormatDSN())

	require.ErrorContains(t, migrate.Up(t.Context(), restricted, dialect.MySQL), "migrate as a user with the required privileges")
	require.ErrorContains(t, migrate.Up(t.Context(), openOne(t, nameless.FormatDSN()), dialect.MySQL), "after the slash in the connection string")
	require.ErrorContains(t, migrate.Up(t.Context(), owner, dialect.MySQL.WithNames(dialect.Names{Schema: "nowhere"})), "create the database first")

	require.NoError(t, migrate.Up(t.Context(), owner, dialect.MySQL))
	for _, applied := range []int{10, 5} {
		require.NoError(t, migrate.BackTo(t.Context(), owner, dialect.MySQL, int64(applied)))
		require.ErrorContains(t, migrate.Up(t.Context(), restricted, dialect.MySQL), "migrate as a user with the required privileges")
		require.Equal(t, applied, count(t, owner, `SELECT MAX(version_id) FROM inbox_schema_history`))
		require.Equal(t, 1, count(t, owner, `SELECT version FROM inbox_schema`), "the previous release can restart")
	}

	require.NoError(t, migrate.Up(t.Context(), owner, dialect.MySQL))
	require.NoError(t, migrate.Up(t.Context(), restricted, dialect.MySQL))
	require.ErrorContains(t, migrate.Down(t.Context(), restricted, dialect.MySQL), "migrate as a user with the required privileges")
}

// D3: Up does not change tables that another tool created.
func TestD3_TablesOfAnotherTool(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	_, err := db.Exec(`DROP TABLE inbox_schema_history`)
	require.NoError(t, err)
	require.ErrorContains(t, migrate.Up(t.Context(), db, dialect.MySQL), "if another tool created them")
}

// D3: the tables can be in a database other than the connection's default.
func TestD3_OtherDatabase(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	var schema string
	require.NoError(t, db.QueryRow(`SELECT DATABASE()`).Scan(&schema))
	elsewhere := openOne(t, servicetest.MySQLDSN(t))
	d := dialect.MySQL.WithNames(dialect.Names{Schema: schema})

	require.NoError(t, migrate.Up(t.Context(), elsewhere, d))
	require.True(t, indexed(t, elsewhere, d))

	require.NoError(t, check(t, elsewhere, d))
	require.NoError(t, check(t, db, dialect.MySQL))
	require.Zero(t, count(t, elsewhere, `SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()`))
}
