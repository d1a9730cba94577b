// Package sqlitetemp lets SQLite work without a writable temporary directory, as in a read-only container.
//
// SQLite moves the journal of a large statement, and the rows of a large sort, to a temporary file. If it cannot create
// one, the statement fails with a disk I/O error. The setting temp_store keeps that data in memory instead. It also
// applies to the application's statements on the connection, such as a VACUUM of a large file, so the library changes
// it only if there is no directory.
package sqlitetemp

import (
	"context"
	"database/sql"
	"fmt"
	"os"
)

// HasDirectory reports whether the process can create a file in SQLITE_TMPDIR or, if that is unset, in [os.TempDir].
// Most drivers try further directories, but not all do.
func HasDirectory() bool {
	file, err := os.CreateTemp(os.Getenv("SQLITE_TMPDIR"), "watermill-inbox-")
	if err != nil {
		return false
	}

	_ = file.Close()
	_ = os.Remove(file.Name())
	return true
}

// UseMemory makes conn keep temporary data in memory. Call it before BEGIN, because SQLite chooses the place of its
// statement journals when a transaction takes the write lock.
//
// It changes nothing if the application has set temp_store. The same holds if conn has temporary tables, views or
// triggers, because SQLite drops those when the setting changes.
func UseMemory(ctx context.Context, conn *sql.Conn) error {
	const unset = 0

	var setting int
	if err := conn.QueryRowContext(ctx, "PRAGMA temp_store").Scan(&setting); err != nil {
		return fmt.Errorf("read temp_store: %w", err)
	}
	if setting != unset {
		return nil
	}

	var hasObjects bool
	if err := conn.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM sqlite_temp_master)").Scan(&hasObjects); err != nil {
		return fmt.Errorf("check for temporary tables: %w", err)
	}
	if hasObjects {
		return nil
	}

	if _, err := conn.ExecContext(ctx, "PRAGMA temp_store = MEMORY"); err != nil {
		return fmt.Errorf("set temp_store: %w", err)
	}
	return nil
}
