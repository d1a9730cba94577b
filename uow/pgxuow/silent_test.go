//go:build extended

package pgxuow_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// atCommit is a tracer that is called just before COMMIT is sent. Canceling the context any earlier would cause a rollback.
type atCommit func()

func (f atCommit) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if query.SQL == "commit" {
		f()
	}
	return ctx
}

func (atCommit) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// lossyNetwork discards the server's responses while silent is set. cut closes its connections.
type lossyNetwork struct {
	silent atomic.Bool
	up     context.Context
	cut    context.CancelFunc
}

func newLossyNetwork(t *testing.T) *lossyNetwork {
	up, cut := context.WithCancel(context.Background())
	t.Cleanup(cut)
	return &lossyNetwork{up: up, cut: cut}
}

func (n *lossyNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(n.up, func() { _ = conn.Close() })
	return &lossyConn{conn, &n.silent}, nil
}

type lossyConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c *lossyConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.silent.Load() {
			return n, err
		}
	}
}

// A8, D5: if the connection stops responding during COMMIT, Do returns shortly after its context is canceled. It
// does not wait for the TCP timeout.
func TestA8_D5_CommitOverASilentConnection(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, dsn string, dial pgconn.DialFunc, commit atCommit) uow.Beginner{
		"native": func(t *testing.T, dsn string, dial pgconn.DialFunc, commit atCommit) uow.Beginner {
			config, err := pgxpool.ParseConfig(dsn)
			require.NoError(t, err)
			config.ConnConfig.DialFunc = dial
			config.ConnConfig.Tracer = commit
			pool, err := pgxpool.NewWithConfig(t.Context(), config)
			require.NoError(t, err)
			t.Cleanup(pool.Close)
			return pgxuow.Pool(pool)
		},
		"through database/sql": func(t *testing.T, dsn string, dial pgconn.DialFunc, commit atCommit) uow.Beginner {
			config, err := pgx.ParseConfig(dsn)
			require.NoError(t, err)
			config.DialFunc = dial
			config.Tracer = commit
			db := stdlib.OpenDB(*config)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			return uow.SQL(db)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.PostgresDSN(t)
			network := newLossyNetwork(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			work := uow.New(open(t, dsn, network.dial, atCommit(cancel)), dialect.Postgres)
			result := make(chan error, 1)
			go func() {
				result <- work.Do(ctx, func(ctx context.Context) error {
					err := stage(ctx, work, `SELECT 1`, new(int))
					network.silent.Store(true)
					return err
				})
			}()

			select {
			case err := <-result:
				require.ErrorIs(t, err, uow.ErrOutcomeUnknown)
			case <-time.After(time.Minute):
				t.Error("the commit is still waited for")
				network.cut()
				require.Error(t, <-result)
			}
		})
	}
}

// A8: a cancel request gives a slow commit a known outcome, so the application's handler must receive the cancellation.
func TestA8_CommitUsesACustomContextWatcherHandler(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	config, err := pgxpool.ParseConfig(servicetest.PostgresDSN(t))
	require.NoError(t, err)
	config.ConnConfig.Tracer = atCommit(cancel)
	config.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Minute}
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	defer pool.Close()

	err = uow.New(pgxuow.Pool(pool), dialect.Postgres).Do(ctx, func(ctx context.Context) error {
		tx, err := uow.Tx[pgx.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.Exec(ctx, `DECLARE slow CURSOR WITH HOLD FOR SELECT pg_sleep(60)::text`) // runs at COMMIT
		return err
	})

	var answer *pgconn.PgError
	require.ErrorAs(t, err, &answer)
	require.Equal(t, "57014", answer.Code) // query_canceled
	require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
}
