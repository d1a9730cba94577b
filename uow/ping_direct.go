package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/conn/health"
)

// pingSQL pings the database through the pool, or over a temporary connection if ctx asks for that;
// see [health.BypassPool].
func pingSQL(ctx context.Context, db interface{ PingContext(context.Context) error }) error {
	if health.BypassesPool(ctx) {
		// If the pool's connector cannot be read, ping through the pool. The router logs that error at startup.
		if direct, err := openDirect(db); err == nil {
			defer func() { _ = direct.Close() }()
			return direct.PingContext(ctx)
		}
	}
	return db.PingContext(ctx)
}
