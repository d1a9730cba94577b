package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// pingSQL pings the database through the pool db, or over a temporary connection if ctx comes from [health.BypassPool].
// Only a temporary connection can tell an unresponsive database from a pool whose connections are all in use.
func pingSQL(ctx context.Context, db interface{ PingContext(context.Context) error }) error {
	if health.BypassesPool(ctx) {
		// openDirect creates a second pool from the private connector of db. If it cannot read that connector, ping
		// through db instead. The error can be dropped here, because the router logs it at startup.
		if direct, err := openDirect(db); err == nil {
			defer func() { _ = direct.Close() }()
			return direct.PingContext(ctx)
		}
	}
	return db.PingContext(ctx)
}
