//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func TestD4_ConfigurationFaults(t *testing.T) {
	for _, dsn := range []string{"mysql://root@localhost/app", "root@tcp(localhost", "root@tcp(localhost)/?interpolateParams=perhaps"} {
		_, err := mysqluow.Open(dsn)
		require.ErrorContains(t, err, "user:password@tcp(host:port)/database", dsn)
	}
	_, err := mysqluow.Open("root@tcp(localhost)/?collation=gbk_chinese_ci")
	require.ErrorContains(t, err, "interpolateParams", "the driver cannot quote in every encoding")
}

// unguarded opens a pool without mysqluow.
func unguarded(t *testing.T, dsn, parameters string) *sql.DB {
	t.Helper()
	db, err := sql.Open("mysql", dsn+parameters)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// D4: the startup checks report the problems of a pool that was opened without mysqluow.
func TestD4_PoolsOfTheUsersOwn(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	own := openOne(t, dsn)
	require.NoError(t, migrate.Up(t.Context(), own, dialect.MySQL))

	checks := func(work *uow.UnitOfWork) (names []string) {
		warnings, err := backend.Of(work).Warnings(t.Context())
		require.NoError(t, err)
		for _, w := range warnings {
			names = append(names, w.Check)
		}
		slices.Sort(names)
		return names
	}

	require.Empty(t, checks(uow.New(uow.SQL(own), dialect.MySQL)))

	plain := unguarded(t, dsn, "")
	require.ErrorContains(t, check(t, plain, dialect.MySQL), "REPEATABLE-READ, but the library requires READ COMMITTED on MySQL and MariaDB; open the pool with mysqluow.Open")
	require.ErrorContains(t, check(t, plain, dialect.MySQL), "lowers the lock timeout")

	work := uow.New(uow.SQL(plain), dialect.MySQL)
	require.Equal(t, []string{"deadlocks", "lock wait", "prepared statements"}, checks(work))

	variable := "transaction_isolation"
	if count(t, own, `SELECT VERSION() LIKE '%MariaDB%'`) == 1 {
		variable = "tx_isolation" // the only name before MariaDB 11.1
	}

	require.NoError(t, check(t, unguarded(t, dsn, "?"+variable+"='READ-COMMITTED'"), dialect.MySQL))

	at := func(level sql.IsolationLevel) error {
		return backend.Of(work.WithIsolation(level)).CheckConnection(t.Context())
	}

	require.NoError(t, at(sql.LevelReadCommitted))
	require.ErrorContains(t, at(sql.LevelSerializable), "Serializable")
}

// deadlock makes the transaction in ctx the victim of a deadlock and returns its error. The competing
// transaction is then rolled back.
func deadlock(t *testing.T, ctx context.Context, work *uow.UnitOfWork, other *sql.DB) error {
	t.Helper()

	mine, err := uow.Tx[*sql.Tx](ctx)
	require.NoError(t, err)
	theirs, err := other.BeginTx(t.Context(), nil)
	require.NoError(t, err)

	_, err = mine.Exec(`UPDATE locked SET n = n + 1 WHERE id = 1`)
	require.NoError(t, err)
	_, err = theirs.Exec(`UPDATE locked FORCE INDEX (PRIMARY) SET n = n + 1 WHERE id >= 2`) // more rows, because the server rolls back the smaller transaction
	require.NoError(t, err)

	done := make(chan error, 1)
	go func() {
		_, err := theirs.Exec(`UPDATE locked SET n = n + 1 WHERE id = 1`)
		done <- err
	}()

	_, err = mine.Exec(`UPDATE locked SET n = n + 1 WHERE id = 2`)
	require.NoError(t, <-done)
	require.NoError(t, theirs.Rollback())
	require.Equal(t, dialect.Retryable, work.Class(err), "%v", err)

	return err
}

// A5: if a handler ignores a deadlock error and keeps writing, nothing is committed. Without the guard, the server
// would autocommit each statement.
func TestA5_HandlerThatSwallowsADeadlock(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	for name, c := range map[string]struct {
		db   *sql.DB
		left int
	}{
		"guarded":   {openOne(t, dsn), 0},
		"unguarded": {unguarded(t, dsn, "?interpolateParams=true"), 1},
	} {
		t.Run(name, func(t *testing.T) {
			other := openOne(t, dsn)
			for _, statement := range []string{
				`DROP TABLE IF EXISTS locked, written`, `CREATE TABLE written (n INT)`,
				`CREATE TABLE locked (id INT PRIMARY KEY, n INT)`, `INSERT INTO locked VALUES (1, 0), (2, 0), (3, 0), (4, 0)`,
			} {
				_, err := other.Exec(statement)
				require.NoError(t, err)
			}

			work := uow.New(uow.SQL(c.db), dialect.MySQL)
			write := func(ctx context.Context, how func(tx *sql.Tx) error) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				return how(tx)
			}

			errOther := assert.AnError
			err := work.Do(t.Context(), func(ctx context.Context) error {
				_ = deadlock(t, ctx, work, other)
				_ = write(ctx, func(tx *sql.Tx) error {
					_, err := tx.Exec(`INSERT INTO written VALUES (1)`)
					return err
				})
				return errOther
			})
			require.ErrorIs(t, err, errOther)
			require.Equal(t, c.left, count(t, other, `SELECT COUNT(*) FROM written`))
		})
	}
}

// A5: after the server rolls a transaction back, all further operations on it fail, including the commit. The next
// transaction on the connection works.
func TestA5_NothingGoesOnAfterADeadlock(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	db := openOne(t, dsn)

	other := openOne(t, dsn)
	for _, statement := range []string{`CREATE TABLE locked (id INT PRIMARY KEY, n INT)`, `INSERT INTO locked VALUES (1, 0), (2, 0), (3, 0), (4, 0)`} {
		_, err := other.Exec(statement)
		require.NoError(t, err)
	}

	work := uow.New(uow.SQL(db), dialect.MySQL)
	ways := map[string]func(ctx context.Context, tx *sql.Tx) error{
		"exec": func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, `INSERT INTO locked VALUES (5, ?)`, 1)
			return err
		},
		"query": func(ctx context.Context, tx *sql.Tx) error {
			return tx.QueryRowContext(ctx, `SELECT n FROM locked LIMIT 1 FOR UPDATE`).Scan(new(int))
		},
		"prepare": func(ctx context.Context, tx *sql.Tx) error {
			prepared, err := tx.PrepareContext(ctx, `INSERT INTO locked VALUES (5, ?)`)
			if err == nil {
				defer prepared.Close()
			}
			return err
		},
		"savepoint": func(ctx context.Context, _ *sql.Tx) error {
			return work.Do(ctx, func(context.Context) error { return nil })
		},
	}

	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			err := work.Do(t.Context(), func(ctx context.Context) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				_ = deadlock(t, ctx, work, other)
				require.ErrorIs(t, way(ctx, tx), mysqluow.ErrRolledBack)
				return nil
			})
			require.ErrorIs(t, err, mysqluow.ErrRolledBack)
			require.Equal(t, dialect.Retryable, work.Class(err), "the message is handled anew")

			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				_, err = tx.ExecContext(ctx, `UPDATE locked SET n = 0`)
				return err
			}))

			require.Zero(t, count(t, other, `SELECT COUNT(*) FROM locked WHERE n <> 0 OR id > 4`))
		})
	}
}

// A statement that was prepared before the deadlock fails too. The driver wrapper still answers pings and
// reports column types.
func TestPreparedStatementsAndColumns(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	db := openOne(t, dsn)

	other := openOne(t, dsn)
	for _, statement := range []string{`CREATE TABLE locked (id INT PRIMARY KEY, n INT)`, `INSERT INTO locked VALUES (1, 0), (2, 0), (3, 0), (4, 0)`} {
		_, err := other.Exec(statement)
		require.NoError(t, err)
	}

	work := uow.New(uow.SQL(db), dialect.MySQL)
	require.ErrorIs(t, work.Do(t.Context(), func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		insert, err := tx.Prepare(`INSERT INTO locked VALUES (?, 0)`)
		require.NoError(t, err)
		defer insert.Close()

		_, err = insert.Exec(0)
		require.NoError(t, err)
		_ = deadlock(t, ctx, work, other)
		_, err = insert.Exec(6)
		require.ErrorIs(t, err, mysqluow.ErrRolledBack)

		return nil
	}), mysqluow.ErrRolledBack)

	require.Equal(t, 4, count(t, other, `SELECT COUNT(*) FROM locked`))

	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	require.NoError(t, conn.Raw(func(c any) error { return c.(driver.Pinger).Ping(t.Context()) }))
	require.NoError(t, conn.Close())
	rows, err := db.Query(`SELECT id FROM locked WHERE id > ?`, 1)
	require.NoError(t, err)
	defer rows.Close()

	types, err := rows.ColumnTypes()
	require.NoError(t, err)
	require.Equal(t, "INT", types[0].DatabaseTypeName())
	require.NoError(t, rows.Err())
}

// A19: after a failover, a connection may still point to the old, read-only primary. The error counts as an
// infrastructure failure, not against the message, and the pool discards the connection.
func TestA19_ConnectionToAReplicaIsNotKept(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	work := uow.New(uow.SQL(db), dialect.MySQL)

	for _, statement := range []string{`CREATE TABLE written (n INT)`, `SET SESSION TRANSACTION READ ONLY`} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}

	before := count(t, db, `SELECT CONNECTION_ID()`)

	write := func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.ExecContext(ctx, `INSERT INTO written VALUES (1)`)
		return err
	}

	err := work.Do(t.Context(), write)
	require.Equal(t, dialect.Infrastructure, work.Class(err), "%v", err)
	require.NoError(t, work.Do(t.Context(), write))
	require.NotEqual(t, before, count(t, db, `SELECT CONNECTION_ID()`))
}

// An application that keeps the server's lock timeout loses no message.
func TestA27_LongLockTimeoutOnlyWarns(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t)+"?innodb_lock_wait_timeout=50")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	log := testlog.New()
	r, err := router.New(router.Config{Inbox: inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL)), Strict: true}, log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", router.Configure(fake.NewQueue(1, 1), router.SubscriberConfig{Ordered: router.Off}),
		func(*message.Message) error { return nil })
	stop := testutil.Run(t, r)
	testutil.EventuallyNoError(t, "the router's readiness", func() error { return r.Ready(t.Context()) })

	stop()
	require.True(t, log.Has("error", "database_setting_disrupts_delivery", "innodb_lock_wait_timeout is 50"), log)
}
