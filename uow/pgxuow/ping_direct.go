package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/watermill-inbox/watermill-inbox/internal/health"
)

// ping pings the database through the pool, or over a temporary connection if ctx asks for that;
// see [health.BypassPool].
func ping(ctx context.Context, pool *pgxpool.Pool) error {
	if !health.BypassesPool(ctx) {
		return pool.Ping(ctx)
	}
	cfg := pool.Config() // a copy
	if cfg.BeforeConnect != nil {
		if err := cfg.BeforeConnect(ctx, cfg.ConnConfig); err != nil { // it may supply the credentials
			return err
		}
	}
	conn, err := pgx.ConnectConfig(ctx, cfg.ConnConfig)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return conn.Ping(ctx)
}
