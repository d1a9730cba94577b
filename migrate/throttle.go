package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"regexp"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// The tables for throttling are opt-in, so they are not a numbered migration, and goose's history does not record
// them. The existence of inbox_stored_throttles is the only sign that a database has opted in.

// throttleFile may contain only CREATE TABLE and CREATE INDEX statements. It is never run as a whole:
// createThrottleTables extracts the tables, wantedIndexesSQL extracts the indexes, and anything else would be ignored.
const throttleFile = "optional/throttle.sql"

var createTablePattern = regexp.MustCompile(`(?m)^CREATE TABLE [^;]+`)

// Throttle creates the tables and indexes that package router/throttle needs. Call it after [Up]. It
// is safe to run repeatedly and from several processes concurrently.
//
// Throttle also builds all other missing indexes. If a table is large or busy, it waits and blocks
// like [BuildIndexes], so run it as a deployment step.
//
// Once the tables exist, Up, BuildIndexes and [MissingIndexes] include the new indexes. [FS] and
// [Print] never do. For another migration tool, run "watermill-inbox migrate print --throttle".
func Throttle(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if db == nil {
		return errNoDatabase
	}

	if err := d.Validate(); err != nil {
		return err
	}

	if !hasKnownCatalog(d) {
		return fmt.Errorf("migrate: throttle: the custom dialect %s is not supported; apply migrations/%s with another tool", d.Name, throttleFile)
	}

	script, err := fs.ReadFile(d.Migrations, throttleFile)
	if err != nil {
		return fmt.Errorf("migrate: throttle: %w; copy the file from the migrations of a built-in dialect", err)
	}

	err = retryOnSQLite(ctx, d, func() error { return enableThrottle(ctx, db, d, string(script)) })
	if err != nil {
		return wrapError("throttle", engine.Explain(ctx, d, engine.Pool(db), err))
	}

	return BuildIndexes(ctx, db, d)
}

// enableThrottle creates the tables of script, and builds the indexes of small and idle tables.
func enableThrottle(ctx context.Context, db *sql.DB, d dialect.Dialect, script string) error {
	_, exists, err := catalog.LocateTable(ctx, db, d, d.Names().Stored)
	if err != nil {
		return err
	}
	if !exists {
		return fmt.Errorf("the table %s does not exist; first call migrate.Up or run watermill-inbox migrate up", d.Names().Stored)
	}

	err = prepareToMigrate(ctx, db, d)
	if isReadOnly(err) && hasThrottleTables(ctx, db, d) {
		return nil
	}
	if err != nil {
		return err
	}

	// BuildIndexes builds nothing in a database that a newer release has migrated, so new tables would lack their
	// indexes. Succeed only if the database has already opted in.
	if migratedByNewerRelease(ctx, db, d) {
		enabled, err := throttleEnabled(ctx, db, d)
		if err != nil {
			return err
		}
		if enabled {
			return nil
		}

		return errors.New("a newer release has migrated the tables, so nothing was changed; use that release to create the throttle tables")
	}

	// Take the migration lock. Both helpers call their function on every database, but withPostgresLock locks only on
	// PostgreSQL, and withMySQLLock only on MySQL. On SQLite, Throttle instead retries if a concurrent migration makes
	// this one fail.
	return withPostgresLock(ctx, db, d, func() error {
		err := withMySQLLock(ctx, db, d, func(s querier) error { return createThrottleTables(ctx, s, d, script) })
		if err != nil {
			return err
		}

		_ = buildIndexesOfSmallTables(ctx, db, d) // on failure, BuildIndexes builds the indexes
		return nil
	})
}

// throttleEnabled reports whether the database has opted in to throttling, which is the case if inbox_stored_throttles
// exists. That table is created before inbox_stored_rates, and dropped after it.
func throttleEnabled(ctx context.Context, s querier, d dialect.Dialect) (bool, error) {
	_, exists, err := catalog.LocateTable(ctx, s, d, d.Names().Stored+"_throttles")
	return exists, err
}

// createThrottleTables runs the CREATE TABLE statements of script, unless the tables exist.
func createThrottleTables(ctx context.Context, s querier, d dialect.Dialect, script string) error {
	// The rates table is created last, so if it exists, the script has run completely.
	rates, exists, err := catalog.LocateTable(ctx, s, d, d.Names().Stored+"_rates")
	if err != nil {
		return err
	}

	if exists { // even CREATE TABLE IF NOT EXISTS would need the CREATE privilege
		enabled, err := throttleEnabled(ctx, s, d)
		if err != nil {
			return err
		}
		if enabled {
			return nil
		}

		// The library creates the throttles table before the rates table. The throttles table is missing, so this
		// rates table is not the library's.
		return fmt.Errorf("another table has the name %s; rename that table", rates)
	}

	for _, statement := range createTablePattern.FindAllString(d.Rewrite(script), -1) {
		if _, err := s.ExecContext(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}

// dropThrottleTables drops the tables of [Throttle], if the database has opted in.
func dropThrottleTables(ctx context.Context, s querier, d dialect.Dialect) error {
	enabled, err := throttleEnabled(ctx, s, d)
	if err != nil {
		return err
	}
	if !enabled {
		return nil
	}

	// Drop the throttles table last. If this function is interrupted, the database still counts as opted in, so a
	// rerun drops the rest.
	for _, suffix := range []string{"_rates", "_throttles"} {
		// Drop the table by the qualified name that catalog.LocateTable returns. An unqualified name could resolve to a
		// table in another schema.
		table, exists, err := catalog.LocateTable(ctx, s, d, d.Names().Stored+suffix)
		if err != nil {
			return err
		}
		if !exists {
			continue
		}

		if _, err := s.ExecContext(ctx, `DROP TABLE IF EXISTS `+table); err != nil {
			return err
		}
	}

	return nil
}
