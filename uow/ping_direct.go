package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/watermill-inbox/watermill-inbox/internal/health"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// pingSQL pings the database through the pool, or over a temporary connection if ctx asks for that;
// see [health.BypassPool].
func pingSQL(ctx context.Context, db interface{ PingContext(context.Context) error }) error {
	if health.BypassesPool(ctx) {
		if connector, err := introspect.Connector(db); err == nil { // the router logs the error at startup
			// The struct hides the connector's Close method, which DB.Close would call.
			direct := sql.OpenDB(struct{ driver.Connector }{connector})
			defer func() { _ = direct.Close() }()
			return direct.PingContext(ctx)
		}
	}
	return db.PingContext(ctx)
}
