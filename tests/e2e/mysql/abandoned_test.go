//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// minuteLongQuery sleeps in short steps, because a long SLEEP notices a closed connection, unlike real work.
const minuteLongQuery = `WITH RECURSIVE steps (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM steps WHERE n < 600)
	SELECT SUM(SLEEP(0.1)) FROM steps`

// blockedUpdate waits for the row that [newBlockedTable] locks.
const blockedUpdate = `UPDATE blocked SET n = n + 1 WHERE id = 1`

// directDSN returns the connection string of a new database. It skips the test if the server does not see the
// client's own port, as behind a container's published port.
func directDSN(t *testing.T) string {
	t.Helper()
	dsn := servicetest.MySQLDSN(t)

	var local net.Addr
	db := openWithDialer(t, dsn, func(_ context.Context, socket net.Conn) (net.Conn, error) {
		local = socket.LocalAddr()
		return socket, nil
	})
	var listed string
	require.NoError(t, db.QueryRow(`SELECT host FROM information_schema.processlist WHERE id = CONNECTION_ID()`).Scan(&listed))

	address, isTCP := local.(*net.TCPAddr)
	if !isTCP || !strings.HasSuffix(listed, fmt.Sprintf(":%d", address.Port)) {
		t.Skip("the connection to the server is not direct")
	}
	return dsn
}

// openWithDialer opens a pool of one connection with [mysqluow.Connector]. Each new socket passes through wrap.
func openWithDialer(t *testing.T, dsn string, wrap func(context.Context, net.Conn) (net.Conn, error)) *sql.DB {
	t.Helper()

	config, err := mysql.ParseDSN(dsn)
	require.NoError(t, err)

	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return wrap(ctx, socket)
	}

	connector, err := mysql.NewConnector(config)
	require.NoError(t, err)
	db := sql.OpenDB(mysqluow.Connector(connector))
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	return db
}

// blockedTable is a table whose row 1 is locked, so that statements on it run until the test releases them.
type blockedTable struct {
	t      *testing.T
	dsn    string // with a long lock timeout
	admin  *sql.DB
	holder *sql.Tx
}

func newBlockedTable(t *testing.T) *blockedTable {
	t.Helper()
	dsn := directDSN(t) + "?innodb_lock_wait_timeout=120"
	admin := openPool(t, dsn, 3)
	_, err := admin.Exec(`CREATE TABLE blocked (id INT PRIMARY KEY, n INT)`)
	require.NoError(t, err)
	_, err = admin.Exec(`INSERT INTO blocked VALUES (1, 0)`)
	require.NoError(t, err)

	holder, err := admin.Begin()
	require.NoError(t, err)
	t.Cleanup(func() { _ = holder.Rollback() })
	_, err = holder.Exec(blockedUpdate)
	require.NoError(t, err)

	return &blockedTable{t: t, dsn: dsn, admin: admin, holder: holder}
}

// waiting returns the number of statements on the table that are running and have not been killed.
func (b *blockedTable) waiting() (n int) {
	const query = `SELECT COUNT(*) FROM information_schema.processlist
		WHERE db = DATABASE() AND id <> CONNECTION_ID() AND command <> 'Killed' AND info LIKE '% blocked %'`
	assert.NoError(b.t, b.admin.QueryRow(query).Scan(&n))
	return n
}

// abandon calls run, and cancels its context as soon as its statement is running on the server.
func (b *blockedTable) abandon(run func(context.Context) error) {
	b.t.Helper()
	ctx, cancel := context.WithCancel(b.t.Context())
	defer cancel()

	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	testutil.Eventually(b.t, "the statement's start on the server", func() bool {
		return len(result) > 0 || b.waiting() == 1
	}, testutil.Every(10*time.Millisecond))

	cancel()
	require.ErrorIs(b.t, <-result, context.Canceled)
}

// abandonInUnitOfWork behaves like abandon, but calls run in a unit of work on db.
func (b *blockedTable) abandonInUnitOfWork(db *sql.DB, run func(context.Context, *sql.Tx) error) {
	b.t.Helper()
	work := uow.New(uow.SQL(db), dialect.MySQL)

	b.abandon(func(ctx context.Context) error {
		return work.Do(ctx, func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err != nil {
				return err
			}
			return run(ctx, tx)
		})
	})
}

func (b *blockedTable) requireKilled() {
	b.t.Helper()
	testutil.EventuallyEqual(b.t, "the kill of the waiting statements", 0, b.waiting, testutil.Within(20*time.Second))
}

func updateBlockedRow(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, blockedUpdate)
	return err
}

// wrappingConnector wraps the driver's connections, as a tracing driver does.
type wrappingConnector struct{ driver.Connector }

type wrappedConn struct{ driverConn }

// driverConn lists the interfaces that mysqluow requires of a connection.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.SessionResetter
	driver.Validator
	driver.NamedValueChecker
}

func (c wrappingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	inner, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return &wrappedConn{inner.(driverConn)}, nil
}

func TestAbandonedSessionIsKilled(t *testing.T) {
	statements := map[string]func(context.Context, *sql.Tx) error{
		"exec": updateBlockedRow,
		"query": func(ctx context.Context, tx *sql.Tx) error {
			return tx.QueryRowContext(ctx, `SELECT n FROM blocked WHERE id = 1 FOR UPDATE`).Scan(new(int))
		},
		"prepared statement": func(ctx context.Context, tx *sql.Tx) error {
			stmt, err := tx.PrepareContext(ctx, blockedUpdate)
			if err != nil {
				return err
			}
			defer func() { _ = stmt.Close() }()

			_, err = stmt.ExecContext(ctx)
			return err
		},
	}
	for name, run := range statements {
		t.Run(name, func(t *testing.T) {
			table := newBlockedTable(t)
			table.abandonInUnitOfWork(openOne(t, table.dsn), run)
			table.requireKilled()
		})
	}

	t.Run("while reading rows", func(t *testing.T) {
		table := newBlockedTable(t)
		execute(t, table.admin, `INSERT INTO blocked VALUES (-1, 0), (0, 0)`)
		work := uow.New(uow.SQL(openOne(t, table.dsn)), dialect.MySQL)

		err := work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()

			// The free rows overflow the server's buffer, so the result begins before the locked row is reached.
			rows, err := tx.QueryContext(ctx, `SELECT REPEAT('x', 100000 + n) FROM blocked ORDER BY id FOR UPDATE`)
			require.NoError(t, err)
			defer func() { _ = rows.Close() }()

			require.True(t, rows.Next())
			require.Equal(t, 1, table.waiting())

			cancel()
			testutil.Eventually(t, "the error of the canceled rows", func() bool { return rows.Err() != nil })
			return rows.Err()
		})

		require.ErrorIs(t, err, context.Canceled)
		table.requireKilled()
	})

	t.Run("error ignored until the commit", func(t *testing.T) {
		table := newBlockedTable(t)
		work := uow.New(uow.SQL(openOne(t, table.dsn)), dialect.MySQL)

		err := work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			table.abandon(func(ctx context.Context) error { return updateBlockedRow(ctx, tx) })
			return nil
		})

		require.Error(t, err)
		table.requireKilled()
	})

	t.Run("ambient database", func(t *testing.T) {
		table := newBlockedTable(t)
		work := uow.New(uow.SQL(openOne(t, table.dsn)), dialect.MySQL)
		ambient := uow.Ambient(work)
		t.Cleanup(func() { require.NoError(t, ambient.Close()) })

		table.abandon(func(ctx context.Context) error {
			return work.Do(ctx, func(ctx context.Context) error {
				_, err := ambient.ExecContext(ctx, blockedUpdate)
				return err
			})
		})

		table.requireKilled()
	})

	t.Run("joined transaction", func(t *testing.T) {
		table := newBlockedTable(t)
		db := openOne(t, table.dsn)
		work := uow.New(uow.SQL(db), dialect.MySQL)
		tx, err := db.Begin()
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }()

		table.abandon(func(ctx context.Context) error {
			return work.Join(ctx, tx, func(ctx context.Context) error { return updateBlockedRow(ctx, tx) })
		})

		table.requireKilled()
	})

	t.Run("wrapped driver", func(t *testing.T) {
		table := newBlockedTable(t)
		connector, err := mysql.MySQLDriver{}.OpenConnector(table.dsn)
		require.NoError(t, err)
		db := sql.OpenDB(mysqluow.Connector(wrappingConnector{connector}))
		t.Cleanup(func() { require.NoError(t, db.Close()) })

		table.abandonInUnitOfWork(db, updateBlockedRow)

		table.requireKilled()
	})

	t.Run("account without global privileges", func(t *testing.T) {
		table := newBlockedTable(t)
		config, err := mysql.ParseDSN(table.dsn)
		require.NoError(t, err)
		config.User = fmt.Sprintf("limited_%d", time.Now().UnixNano())
		config.Passwd = ""
		execute(t, table.admin, "CREATE USER "+config.User)
		t.Cleanup(func() {
			_, err := table.admin.Exec("DROP USER " + config.User)
			require.NoError(t, err)
		})
		execute(t, table.admin, fmt.Sprintf("GRANT SELECT, UPDATE ON %s.* TO %s", config.DBName, config.User))

		table.abandonInUnitOfWork(openOne(t, config.FormatDSN()), updateBlockedRow)

		table.requireKilled()
	})
}

func TestAbandonedStatementThatCommitsIsNotKilled(t *testing.T) {
	t.Run("autocommit", func(t *testing.T) {
		table := newBlockedTable(t)
		db := openOne(t, table.dsn)

		table.abandon(func(ctx context.Context) error {
			_, err := db.ExecContext(ctx, blockedUpdate)
			return err
		})
		require.NoError(t, table.holder.Rollback())

		require.Equal(t, 1, count(t, table.admin, `SELECT n FROM blocked FOR UPDATE`))
	})

	t.Run("DDL at the start of a unit of work", func(t *testing.T) {
		table := newBlockedTable(t)
		const createTable = `CREATE TABLE copied AS SELECT SLEEP(2) AS interrupted FROM blocked WHERE id = 1`

		table.abandonInUnitOfWork(openOne(t, table.dsn), func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, createTable)
			return err
		})

		testutil.EventuallyEqual(t, "the end of the abandoned statement", 0, table.waiting)
		require.Equal(t, 1, count(t, table.admin, `SELECT COUNT(*) FROM copied WHERE NOT interrupted`))
	})
}

// A statement outlasts the handler's timeout. Its message must die, and the next one must be handled.
func TestMessageWithSlowStatementDies(t *testing.T) {
	timeout := builtin.Timeout(500 * time.Millisecond)
	retry := builtin.Retry{MaxRetries: 1, InitialInterval: 10 * time.Millisecond, ResetContextOnRetry: true}
	tests := []struct {
		name        string
		tries       int
		middlewares []message.HandlerMiddleware
	}{
		{name: "default tries", middlewares: []message.HandlerMiddleware{timeout}},
		{name: "behind Retry", tries: 1, middlewares: []message.HandlerMiddleware{retry.Middleware, timeout}},
		{name: "one try", tries: 1, middlewares: []message.HandlerMiddleware{timeout}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			db := openPool(t, directDSN(t)+"?innodb_lock_wait_timeout=1", 5)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			store := inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))
			r, err := router.New(router.Config{Inbox: store, Retry: router.Retry{Tries: test.tries, MaxAttempts: 1}}, testlog.New())
			require.NoError(t, err)
			r.AddMiddleware(test.middlewares...)

			var nextHandled atomic.Bool
			partition := fake.NewPartition("slow", "next")
			r.AddConsumerHandler("billing", "payments", partition, func(msg *message.Message) error {
				if msg.UUID == "next" {
					nextHandled.Store(true)
					return nil
				}

				tx, err := uow.Tx[*sql.Tx](msg.Context())
				if err != nil {
					return err
				}
				_, err = tx.ExecContext(msg.Context(), minuteLongQuery)
				return err
			})

			stop := testutil.Run(t, r)
			defer stop()

			testutil.Eventually(t, "the handling of the next message", nextHandled.Load, testutil.Within(30*time.Second))
			dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Limit: 10})
			require.NoError(t, err)
			require.Len(t, dead, 1)
		})
	}
}
