//go:build extended

package pgxuow_test

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// This file tests pools from pgxpool.New2 and stdlib.OpenDB2.

func newPool(t *testing.T, dsn string, opts pgx.ConnectOptions2) *pgxpool.Pool {
	pool, err := pgxpool.New2(t.Context(), dsn, pgxpool.Options{Connection: opts})
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

func openDB(t *testing.T, dsn string, opts pgx.ConnectOptions2) *sql.DB {
	db := stdlib.OpenDB2(dsn, stdlib.Options2{Connection: opts})
	t.Cleanup(func() { _ = db.Close() })
	return db
}

type openFunc func(*testing.T, string, pgx.ConnectOptions2) uow.Beginner

func eachConstructor(t *testing.T, test func(*testing.T, openFunc)) {
	for name, open := range map[string]openFunc{
		"New2": func(t *testing.T, dsn string, opts pgx.ConnectOptions2) uow.Beginner {
			return pgxuow.Pool(newPool(t, dsn, opts))
		},
		"OpenDB2": func(t *testing.T, dsn string, opts pgx.ConnectOptions2) uow.Beginner {
			return uow.SQL(openDB(t, dsn, opts))
		},
		"OpenDB2 with sqlx": func(t *testing.T, dsn string, opts pgx.ConnectOptions2) uow.Beginner {
			return uow.SQLX(sqlx.NewDb(openDB(t, dsn, opts), "pgx"))
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, open) })
	}
}

func transact(ctx context.Context, work *uow.UnitOfWork, statement string) error {
	return work.Do(ctx, func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err == nil {
			_, err = conn.Exec(ctx, statement)
		}
		return err
	})
}

// listen calls use with a listening connection that has received a notification from the pool.
func listen(t *testing.T, b uow.Beginner, use func(context.Context, notify.Conn)) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	driver := b.(notify.Driver)
	require.NoError(t, driver.Dedicated(ctx, func(conn notify.Conn) error {
		n, err := conn.Exec(ctx, fmt.Sprintf("SELECT 1 WHERE pg_backend_pid() = %d", conn.PID))
		require.NoError(t, err)
		require.EqualValues(t, 1, n)

		_, err = conn.Exec(ctx, "LISTEN test")
		require.NoError(t, err)
		require.NoError(t, driver.ExecOnPool(ctx, "NOTIFY test, 'hello'"))
		payload, err := conn.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, "hello", payload)

		use(ctx, conn)
		return nil
	}))
}

func requireInterruptible(t *testing.T) func(context.Context, notify.Conn) {
	return func(ctx context.Context, conn notify.Conn) {
		ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		_, err := conn.Wait(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
}

func TestCommit(t *testing.T) {
	eachConstructor(t, func(t *testing.T, open openFunc) {
		work := uow.New(open(t, servicetest.PostgresDSN(t), pgx.ConnectOptions2{}), dialect.Postgres)
		require.NoError(t, transact(t.Context(), work, "CREATE TABLE effects ()"))
		require.NoError(t, transact(t.Context(), work, "SELECT FROM effects"))
	})
}

// Only the options know the server's address, so a connection that ignores them fails.
func TestConnectionsOutsideThePoolUseItsOptions(t *testing.T) {
	eachConstructor(t, func(t *testing.T, open openFunc) {
		address, err := url.Parse(servicetest.PostgresDSN(t))
		require.NoError(t, err)
		server := address.Host
		password, _ := address.User.Password()
		unused, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer unused.Close()

		address.Host = unused.Addr().String()
		address.User = url.User(address.User.Username())

		var passwords atomic.Int32
		var opts pgx.ConnectOptions2
		opts.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server)
		}

		opts.PasswordProvider = func(context.Context, pgconn.ConnectionInfo) (string, error) {
			passwords.Add(1)
			return password, nil
		}

		b := open(t, address.String(), opts)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		require.NoError(t, uow.New(b, dialect.Postgres).Ping(health.BypassPool(ctx)))
		require.EqualValues(t, 1, passwords.Load())

		listen(t, b, requireInterruptible(t))
	})
}

func TestPingBypassesAnExhaustedPool(t *testing.T) {
	address, err := url.Parse(servicetest.PostgresDSN(t))
	require.NoError(t, err)
	query := address.Query()
	query.Set("pool_max_conns", "1")
	query.Set("default_query_exec_mode", "exec")
	address.RawQuery = query.Encode()
	pool := newPool(t, address.String(), pgx.ConnectOptions2{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	held, err := pool.Acquire(ctx)
	require.NoError(t, err)
	defer held.Release()

	require.NoError(t, uow.New(pgxuow.Pool(pool), dialect.Postgres).Ping(health.BypassPool(ctx)))
}

func TestListenerBypassesTheApplicationsNotificationHandler(t *testing.T) {
	var calls atomic.Int32
	var opts pgx.ConnectOptions2
	opts.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) { calls.Add(1) }
	pool := newPool(t, servicetest.PostgresDSN(t), opts)
	listen(t, pgxuow.Pool(pool), requireInterruptible(t))

	listen(t, pgxuow.Pool(pool), func(ctx context.Context, conn notify.Conn) {
		_, err := pool.Exec(ctx, "SELECT pg_terminate_backend($1)", conn.PID)
		require.NoError(t, err)
		_, err = conn.Wait(ctx)
		require.ErrorContains(t, err, "57P01") // admin_shutdown
	})

	require.Zero(t, calls.Load())

	_, err := pool.Exec(t.Context(), "LISTEN application; NOTIFY application")
	require.NoError(t, err)
	require.EqualValues(t, 1, calls.Load(), "the pool's connections keep the handler")
}

func TestBorrowedConnectionDoesNotListen(t *testing.T) {
	db := stdlib.OpenDBFromPool(newPool(t, servicetest.PostgresDSN(t), pgx.ConnectOptions2{}))
	defer db.Close()
	b := uow.SQL(db)
	require.NoError(t, transact(t.Context(), uow.New(b, dialect.Postgres), "SELECT 1"))
	require.ErrorContains(t, b.(notify.Driver).Dedicated(t.Context(), func(notify.Conn) error { return nil }), "borrows its connections")
}

func TestCancellationDuringCommit(t *testing.T) {
	commit := func(t *testing.T, opts pgx.ConnectOptions2) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		opts.Tracer = atCommit(cancel)
		work := uow.New(pgxuow.Pool(newPool(t, servicetest.PostgresDSN(t), opts)), dialect.Postgres)
		return transact(ctx, work, "DECLARE slow CURSOR WITH HOLD FOR SELECT pg_sleep(60)::text") // runs at COMMIT
	}

	t.Run("default handler", func(t *testing.T) {
		t.Parallel()
		require.ErrorIs(t, commit(t, pgx.ConnectOptions2{}), uow.ErrOutcomeUnknown)
	})

	t.Run("cancel request", func(t *testing.T) {
		t.Parallel()
		var opts pgx.ConnectOptions2
		opts.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Minute}
		}
		err := commit(t, opts)
		require.ErrorContains(t, err, "57014") // query_canceled
		require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
	})
}

// droppingConn drops the next write if drop is set.
type droppingConn struct {
	net.Conn
	drop *atomic.Bool
}

func (c *droppingConn) Write(p []byte) (int, error) {
	if c.drop.Swap(false) {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestHalfOpenConnectionIsClosed(t *testing.T) {
	t.Parallel()

	var drop atomic.Bool
	var opts pgx.ConnectOptions2
	opts.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &droppingConn{conn, &drop}, nil
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	reserved, err := pgxuow.Pool(newPool(t, servicetest.PostgresDSN(t), opts)).(uow.Pipeliner).Reserve(ctx, sql.TxOptions{})
	require.NoError(t, err)
	drop.Store(true)
	_, err = reserved.Begin(ctx)
	require.ErrorIs(t, err, halfopen.ErrUnresponsive)
}
