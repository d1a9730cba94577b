package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"reflect"

	"github.com/watermill-inbox/watermill-inbox/internal/health"
)

// pingSQL pings the database through the pool, or over a temporary connection if ctx asks for that;
// see [health.BypassPool].
func pingSQL(ctx context.Context, db *sql.DB) error {
	if health.BypassesPool(ctx) {
		if connector, ok := connectorOf(db); ok {
			// The struct hides the connector's Close method, which DB.Close would call.
			db = sql.OpenDB(struct{ driver.Connector }{connector})
			defer func() { _ = db.Close() }()
		}
	}
	return db.PingContext(ctx)
}

// connectorOf reads the pool's connector, for which database/sql has no accessor. The field never
// changes after the pool is opened. ok is false if a Go release has renamed the field.
func connectorOf(db *sql.DB) (connector driver.Connector, ok bool) {
	field := reflect.ValueOf(db).Elem().FieldByName("connector")
	if !field.IsValid() {
		return nil, false
	}
	connector, ok = reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface().(driver.Connector)
	return connector, ok
}
