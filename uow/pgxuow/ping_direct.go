package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/health"
)

// Ping pings the database through the pool, or over a temporary connection if ctx asks for that;
// see [health.BypassPool].
func (b beginner) Ping(ctx context.Context) error {
	if !health.BypassesPool(ctx) {
		conn, err := b.acquire(ctx)
		if err != nil {
			return err
		}
		defer conn.Release()
		conn.watch.SetKind(halfopen.Instant)
		return conn.watch.Explain(conn.Ping(ctx))
	}
	conn, err := connect(ctx, b.pool.Config())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return conn.Ping(ctx)
}

// connect opens a connection outside the pool. cfg is a copy of the pool's configuration.
func connect(ctx context.Context, cfg *pgxpool.Config) (*pgx.Conn, error) {
	if cfg.BeforeConnect != nil {
		if err := cfg.BeforeConnect(ctx, cfg.ConnConfig); err != nil { // it may supply the credentials
			return nil, err
		}
	}
	return pgx.ConnectConfig(ctx, cfg.ConnConfig)
}
