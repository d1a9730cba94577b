package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// The migration tool goose records each applied migration in a history table. This file reads that table without
// goose, which would create it, and checks that a migration can start. The queries embed table and schema names, which
// is safe because Dialect.Validate allows only letters, digits and underscores.

// errNoHistory is returned when the tables exist but goose's migration history has no record of them.
var errNoHistory = errors.New("the tables exist but have no readable migration history, so nothing was changed; migrate as the owner of the tables, who can read the history table; if another tool created them, migrate with that tool")

// Version returns the number of the latest migration that [Up] has applied. It returns 0 if the
// tables do not exist, were created by another tool, or have lost their migration history. It does not
// modify the database.
func Version(ctx context.Context, db *sql.DB, d dialect.Dialect) (version int64, err error) {
	if db == nil {
		return 0, errNoDatabase
	}
	if err := d.Validate(); err != nil {
		return 0, err
	}
	version, err = appliedVersion(ctx, db, d)
	return version, wrapError("read migration history", err)
}

// appliedVersion returns the latest migration in goose's history table, or 0 if there is no such table.
func appliedVersion(ctx context.Context, db querier, d dialect.Dialect) (version int64, err error) {
	table, exists, err := catalog.LocateTable(ctx, db, d, catalog.HistoryTable(d))
	if err != nil {
		return 0, err
	}
	if !exists {
		return 0, nil
	}

	err = db.QueryRowContext(ctx, `SELECT coalesce(max(version_id), 0) FROM `+table).Scan(&version)
	return version, err
}

var errNewerSchema = errors.New("a newer release has migrated the tables")

// rejectNewerSchema returns [errNewerSchema] if the schema version is higher than this release's. It ignores a version
// that it cannot read, because the stores check it at startup.
func rejectNewerSchema(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	version := visibleSchemaVersion(ctx, db, d)
	if version.V <= dialect.SchemaVersion {
		return nil
	}

	return fmt.Errorf("%w to schema version %d, and this release requires version %d; upgrade the library, or revert the migrations with that release",
		errNewerSchema, version.V, dialect.SchemaVersion)
}

var errSharedTable = errors.New("migration 11 has run with other table names")

// rejectUnconvertedTables returns [errSharedTable] if a message table of schema version 1 shares its version table
// with tables that are converted. The history then lists migration 11, which cannot convert a single table.
func rejectUnconvertedTables(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if visibleSchemaVersion(ctx, db, d).V != secondSchemaVersion {
		return nil
	}

	for _, table := range []string{d.Names().Outbox, d.Names().Stored} {
		hasOldColumn, err := catalog.HasColumn(ctx, db, d, table, "receipt")
		if err != nil {
			return err
		}
		if !hasOldColumn {
			continue
		}

		hasNewColumn, err := catalog.HasColumn(ctx, db, d, table, "lease_token")
		if err != nil {
			return err
		}
		if !hasNewColumn {
			return fmt.Errorf("%w, and has left %[2]s at schema version 1; to convert it, stop its processes, choose unused names for all five tables, "+
				"and run migrate up and migrate down --to 10 with them; then run migrate up with %[2]s in place of its unused name; "+
				"see docs/upgrading.md#services-that-share-tables", errSharedTable, table)
		}
	}

	return nil
}

// rejectConvertedTables returns [errSharedTable] if a message table is converted, although its version table is
// at schema version 1. Only MySQL's migration can skip such a table, because it must be able to resume.
func rejectConvertedTables(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if d.Name == dialect.MySQL.Name || visibleSchemaVersion(ctx, db, d).V != firstSchemaVersion {
		return nil
	}

	for _, table := range []string{d.Names().Outbox, d.Names().Stored} {
		isConverted, err := catalog.HasColumn(ctx, db, d, table, "lease_token")
		if err != nil {
			return err
		}

		// Another process may have converted all tables since the version was read.
		if isConverted && visibleSchemaVersion(ctx, db, d).V == firstSchemaVersion {
			return fmt.Errorf("%w, and has already converted %[2]s; run migrate up with an unused table of schema version 1 in place of %[2]s; "+
				"see docs/upgrading.md#services-that-share-tables", errSharedTable, table)
		}
	}

	return nil
}

// visibleSchemaVersion returns the version of the schema being migrated, which is invalid if it cannot be read.
func visibleSchemaVersion(ctx context.Context, db *sql.DB, d dialect.Dialect) (version sql.Null[int]) {
	_ = readLatest(ctx, db, d, func(q querier) error {
		_, exists, err := catalog.LocateTable(ctx, q, d, d.Names().Version)
		if exists {
			version, err = readSchemaVersion(ctx, q, d)
		}
		return err
	})
	return version
}

// isUpToDate reports whether [Up] has nothing to do. It only reads, and returns false if a query fails.
func isUpToDate(ctx context.Context, db *sql.DB, d dialect.Dialect) bool {
	if !isMigratedBetween(ctx, db, d, catalog.LatestMigration(d), math.MaxInt64) {
		return false
	}

	// On MySQL, the history still lists migration 11 after its reversal was interrupted.
	version := visibleSchemaVersion(ctx, db, d)
	if version.Valid && version.V < secondSchemaVersion {
		return false
	}

	if !hasIndexMigrations(d) || migratedByNewerRelease(ctx, db, d) {
		return true
	}

	missing, err := pendingIndexSteps(ctx, db, d)
	return err == nil && len(missing) == 0
}

// prepareToMigrate checks the preconditions of a migration and returns a clear error if one fails. Without
// these checks, goose would retry for minutes or silently do nothing. It also restores an emptied
// history and, on MySQL, creates goose's history table, so call it before goose reads that table.
func prepareToMigrate(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if err := rejectReadOnly(ctx, db, d); err != nil {
		return err
	}

	if d.Name == dialect.Postgres.Name {
		if err := checkPostgresPrivileges(ctx, db, d); err != nil {
			return err
		}
	}

	// On MySQL, the first migration is safe to rerun, so goose creates the missing tables. It must not run on
	// incompatible tables, because it would give them the first schema version.
	err := restoreHistory(ctx, db, d)
	gooseCompletesTables := isBuiltInMySQL(d) && errors.Is(err, errIncompleteTables)
	if err != nil && !gooseCompletesTables {
		return err
	}

	if err := requireHistory(ctx, db, d); err != nil {
		return err
	}

	if isBuiltInMySQL(d) {
		return createMySQLHistoryIfMissing(ctx, db, d)
	}

	return nil
}

// requireHistory returns errNoHistory if the schema version table exists but goose's history records
// no migration, which suggests that another tool created the tables. On MySQL, a history table
// without migrations is accepted, because an interrupted first migration leaves one.
func requireHistory(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	_, hasTables, err := catalog.LocateTable(ctx, db, d, d.Names().Version)
	if err != nil {
		return err
	}
	if !hasTables {
		return nil
	}

	version, err := appliedVersion(ctx, db, d)
	if err != nil {
		return err
	}
	if version > 0 {
		return nil
	}

	if isBuiltInMySQL(d) {
		// DDL is not transactional on MySQL, so a crash can leave the tables without goose's record of them. The
		// history table then shows that goose was at work, and the first migration is safe to rerun.
		_, hasHistory, err := catalog.LocateTable(ctx, db, d, catalog.HistoryTable(d))
		if err != nil {
			return err
		}
		if hasHistory {
			return nil
		}
	}

	return errNoHistory
}

// checkPostgresPrivileges returns an error with a remedy if the schema is unusable, or if the role cannot
// take the migration lock. That takes the privilege to create the lock table or, once the table exists,
// to write to it.
func checkPostgresPrivileges(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	// The query returns the schema's name; whether that name is a reserved word; whether the schema exists;
	// whether the lock table exists or may be created; and whether the role may write to that table, if it
	// exists.
	var schema string
	var reserved, exists, mayCreate, mayLock bool
	err := db.QueryRowContext(ctx, fmt.Sprintf(`
		SELECT coalesce(s.name, ''), EXISTS (SELECT FROM pg_get_keywords() WHERE word = '%[1]s' AND catcode IN ('R', 'T')), n.oid IS NOT NULL,
		       l.oid IS NOT NULL OR coalesce(has_schema_privilege(n.oid, 'CREATE'), false),
		       l.oid IS NULL OR has_table_privilege(l.oid, 'INSERT') AND has_table_privilege(l.oid, 'UPDATE')
		FROM (SELECT coalesce(nullif('%[1]s', ''), current_schema()) AS name) AS s
		LEFT JOIN pg_namespace AS n ON n.nspname = s.name LEFT JOIN pg_class AS l ON l.relnamespace = n.oid AND l.relname = '%[2]s_lock'`,
		d.Names().Schema, d.Names().Version)).Scan(&schema, &reserved, &exists, &mayCreate, &mayLock)
	if err != nil {
		return err
	}

	switch {
	case reserved: // goose does not quote the schema name
		return fmt.Errorf("the schema name %s is a reserved word in SQL; use another schema, or apply the SQL from migrate.FS or migrate.Print with another tool", schema)
	case schema == "":
		return errors.New("search_path names no existing schema that this role may use; create one first, or grant the role USAGE on it")
	case !exists:
		return fmt.Errorf("the schema %q does not exist; create it first", schema)
	case !mayCreate:
		return fmt.Errorf("this role may not create tables in the schema %s; migrate as a role with the CREATE privilege on it", schema)
	case !mayLock:
		return errors.New("this role may not change these tables; migrate as their owner")
	}

	return nil
}

// migratedByNewerRelease reports whether the database has a migration that this release does not know.
// A newer release may then have replaced the index that this release would build. It returns false if
// the history cannot be read, so that a role without that privilege still learns which indexes are
// missing.
func migratedByNewerRelease(ctx context.Context, db *sql.DB, d dialect.Dialect) bool {
	version, err := appliedVersion(ctx, db, d)
	if err != nil {
		return false
	}

	return version > catalog.LatestMigration(d)
}
