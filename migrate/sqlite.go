package migrate

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
)

// On SQLite, building an index or dropping a large table needs temporary files. This file prepares the connections for
// those statements if there is no directory for such files.

// withSQLiteConn runs fn on a connection that needs no temporary directory.
func withSQLiteConn(ctx context.Context, db *sql.DB, fn func(querier) error) error {
	if sqlitetemp.HasDirectory() {
		return fn(db)
	}

	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	if err := sqlitetemp.UseMemory(ctx, conn); err != nil {
		return err
	}
	return fn(conn)
}

// temporaryDataInMemory prepares the connection on which goose runs the migrations. It locks nothing, but goose
// reveals that connection only to a session locker.
type temporaryDataInMemory struct{}

func (temporaryDataInMemory) SessionLock(ctx context.Context, conn *sql.Conn) error {
	return sqlitetemp.UseMemory(ctx, conn)
}

func (temporaryDataInMemory) SessionUnlock(context.Context, *sql.Conn) error { return nil }
