package migrate

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// A service that migrates at startup can be connected to a standby. Even a migration with nothing to do writes, for
// example to take its lock. After such a write was rejected, the functions of this file tell whether it was needed.
// They return false if a query fails, so that the caller reports the rejected write.

var errReadOnly = errors.New("the database is read-only")

// isReadOnly reports whether err means that the database rejects all writes.
func isReadOnly(err error) bool {
	const (
		postgresReadOnly = "25006" // read_only_sql_transaction
		sqliteReadOnly   = 8       // SQLITE_READONLY
	)

	code := introspect.CodeOf(err)
	return errors.Is(err, errReadOnly) || code.SQLState == postgresReadOnly || code.SQLite == sqliteReadOnly || dberror.ReadOnlyServer(err)
}

// rejectReadOnly detects a read-only database in the cases where goose would retry its first write. It has no check for
// MySQL, whose writes are not retried, and whose read_only setting exempts some users.
func rejectReadOnly(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	switch d.Name {
	case dialect.Postgres.Name:
		var readOnly bool
		if err := db.QueryRowContext(ctx, `SELECT current_setting('transaction_read_only') = 'on'`).Scan(&readOnly); err != nil {
			return err
		}
		if readOnly {
			return errReadOnly
		}

	case dialect.SQLite.Name:
		// Only the creation of the history table is retried. The probe takes the write lock, so avoid it otherwise.
		history := catalog.HistoryTable(d)
		_, exists, err := catalog.LocateTable(ctx, db, d, history)
		if err != nil {
			return err
		}
		if !exists && isReadOnly(tryCreatingTable(ctx, db, history)) {
			return errReadOnly
		}
	}

	return nil
}

// tryCreatingTable creates a table and rolls that back. No query shows whether a SQLite file is writable.
func tryCreatingTable(ctx context.Context, db *sql.DB, name string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	_, err = tx.ExecContext(ctx, `CREATE TABLE "`+name+`" (id INTEGER)`)
	return err
}

// isMigratedBetween reports whether the latest applied migration is in the given range, and no version row has to be
// restored. A database without the tables is at migration 0.
func isMigratedBetween(ctx context.Context, db *sql.DB, d dialect.Dialect, oldest, newest int64) bool {
	if !hasKnownCatalog(d) {
		return false
	}
	if catalog.IsEmpty(ctx, db, d, d.Names().Version) || catalog.IsEmpty(ctx, db, d, catalog.HistoryTable(d)) {
		return false
	}

	// Without a history, the version of existing tables is unknown.
	if err := requireHistory(ctx, db, d); err != nil {
		return false
	}

	applied, err := appliedVersion(ctx, db, d)
	return err == nil && oldest <= applied && applied <= newest
}

// hasNoTables reports whether [Down] has nothing to drop.
func hasNoTables(ctx context.Context, db *sql.DB, d dialect.Dialect) bool {
	if !isMigratedBetween(ctx, db, d, 0, 0) {
		return false
	}

	for _, name := range []string{d.Names().Version, d.Names().Stored + "_throttles"} {
		_, exists, err := catalog.LocateTable(ctx, db, d, name)
		if err != nil || exists {
			return false
		}
	}

	return true
}

// hasThrottleTables reports whether [Throttle] has no table to create.
func hasThrottleTables(ctx context.Context, db *sql.DB, d dialect.Dialect) bool {
	for _, suffix := range []string{"_throttles", "_rates"} {
		_, exists, err := catalog.LocateTable(ctx, db, d, d.Names().Stored+suffix)
		if err != nil || !exists {
			return false
		}
	}

	return true
}
