package migrate

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
)

// withSQLiteConn runs fn on a connection that needs no temporary directory. SQLite otherwise uses temporary files to
// build an index or drop a large table.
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

// ignoringBrokenViews returns the statements that run one statement of migration 11.
//
// SQLite allows a view or trigger whose table has been dropped, but then rejects every rename in that database. With
// writable_schema, a rename skips those objects, and still updates the valid ones.
//
// The reversal must not use this. It also drops columns, and SQLite would then drop one that the application's index
// needs, which corrupts the schema.
func ignoringBrokenViews(statement string) []string {
	isRename := strings.HasPrefix(statement, "ALTER TABLE ") && strings.Contains(statement, " RENAME ")
	if !isRename {
		return []string{statement}
	}

	return []string{`PRAGMA writable_schema = ON`, statement, `PRAGMA writable_schema = OFF`}
}

// explainDefensiveMode adds a remedy if SQLite has rejected migration 11's edit of the schema. That error has no code
// of its own.
func explainDefensiveMode(err error) error {
	if !strings.Contains(err.Error(), "may not be modified") {
		return err
	}

	return fmt.Errorf("%w; SQLite's defensive mode forbids this migration, so run it on a connection without that mode, or with the command watermill-inbox migrate", err)
}
