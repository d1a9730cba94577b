package pgxuow

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Ping pings the database through the pool, or over a temporary connection if ctx comes from [health.BypassPool]. Only
// a temporary connection can tell an unresponsive database from a pool whose connections are all in use.
func (b beginner) Ping(ctx context.Context) error {
	if health.BypassesPool(ctx) {
		conn, err := connectOutsidePool(ctx, b.pool, b.pool.Config())
		if err == nil {
			defer func() { _ = conn.Close(ctx) }()
			return conn.Ping(ctx)
		}

		// If pgx has changed so that its pool's dialer cannot be found, the database may still be available.
		// Ping it through the pool in that case.
		if !errors.Is(err, introspect.ErrUnreadable) {
			return err
		}
	}

	return b.pingThroughPool(ctx)
}

// pingThroughPool pings over a pooled connection. A watch closes that connection if it is half open, which means that
// it accepts statements but never responds.
func (b beginner) pingThroughPool(ctx context.Context) error {
	// Without the mark of OutsideTransaction, a [Guard] on the pool could reject the call.
	conn, err := b.acquire(txmark.OutsideTransaction(ctx))
	if err != nil {
		return err
	}
	defer conn.Release()

	// A server answers a ping immediately. If the ping is overdue while the server responds on another connection, the
	// watch can therefore conclude that this connection is half open.
	conn.watch.SetKind(halfopen.Instant)

	// pgx retains the context of its last call, so ctx is passed through a link that Release cuts. Explain replaces
	// pgx's error if the watch has closed the connection.
	return conn.watch.Explain(conn.Ping(conn.lastCallCtx.To(ctx)))
}

// connectOutsidePool opens a connection outside the pool. cfg is a copy of the pool's configuration. Changes to cfg
// have no effect on a pool from pgxpool.New2.
func connectOutsidePool(ctx context.Context, pool *pgxpool.Pool, cfg *pgxpool.Config) (*pgx.Conn, error) {
	if cfg.BeforeConnect != nil {
		if err := cfg.BeforeConnect(ctx, cfg.ConnConfig); err != nil { // it may supply the credentials
			return nil, err
		}
	}

	if cfg.ConnConfig.DialFunc != nil { // ParseConfig always sets it
		return pgx.ConnectConfig(ctx, cfg.ConnConfig)
	}

	// The pool comes from pgxpool.New2, which leaves the configuration empty, so use the pool's own function
	// for connecting. Parsing the connection string would lose options that can select the server and the
	// credentials.
	dial, err := introspect.PGXPoolConnect[*pgx.Conn](pool)
	if err != nil {
		return nil, err
	}

	return dial(ctx)
}
