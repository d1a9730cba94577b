package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// Two tables describe the others: inbox_schema holds the schema version, and goose's history lists the applied
// migrations. A schema-only dump, or a test suite that empties every table, loses their rows. This file restores them
// from the tables, columns and indexes that exist. It only inserts rows, and only into an empty table.

var (
	// errIncompleteTables is for tables of schema version 1 that lack a part of the first migration. On MySQL, that
	// migration can complete them.
	errIncompleteTables = errors.New("the version rows are missing, and cannot be restored because the tables are incomplete")

	// errIncompatibleTables is for tables that no migration can complete.
	errIncompatibleTables = errors.New("the version rows are missing, and cannot be restored because the tables match no schema version")
)

// restoreVersionIfMigrated inserts the schema version if it is missing although the history records a migration.
// Without a recorded migration, goose is about to run the first one, which inserts the version.
func restoreVersionIfMigrated(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if !catalog.IsEmpty(ctx, db, d, d.Names().Version) {
		return nil
	}

	applied, err := appliedVersion(ctx, db, d)
	if err != nil {
		return err
	}
	if applied == 0 {
		return nil
	}

	return withMigrationLock(ctx, db, d, func(s querier) error { return insertVersion(ctx, s, d) })
}

// restoreVersionForOtherTool inserts the missing schema version of tables that have no history, which is all that [Up]
// does to the tables of another tool. It returns [errNoHistory] if the version is not missing.
//
// It takes no migration lock, because that would add a lock table to a schema that the other tool manages. Of two
// concurrent calls, the second therefore either fails or inserts the version again. Another row is harmless, because the
// stores read the highest version.
func restoreVersionForOtherTool(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if !catalog.IsEmpty(ctx, db, d, d.Names().Version) {
		return errNoHistory
	}

	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	return insertVersion(ctx, conn, d)
}

// insertVersion inserts the schema version that the tables show into its empty table.
func insertVersion(ctx context.Context, s querier, d dialect.Dialect) error {
	_, schemaVersion, err := findAppliedMigrations(ctx, s, d)
	if err != nil {
		return unlessRestored(ctx, s, d, d.Names().Version, err)
	}
	return insertIfEmpty(ctx, s, d, d.Names().Version, "(version) SELECT n", []int64{int64(schemaVersion)})
}

// unlessRestored returns err, the error of inspecting the tables, unless another process has meanwhile restored the rows
// of the table with the given name. That process goes on to migrate, and the catalog can then omit a table that it
// changes, or show parts of both schema versions.
func unlessRestored(ctx context.Context, s querier, d dialect.Dialect, name string, err error) error {
	if isBuiltInMySQL(d) {
		_, _ = s.ExecContext(ctx, `COMMIT`) // with autocommit off, the session has an old snapshot
	}

	table, exists, _ := catalog.LocateTable(ctx, s, d, name)
	if !exists {
		return err
	}

	var restored bool
	_ = s.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM `+table+`)`).Scan(&restored)
	if restored {
		return nil
	}

	return err
}

// restoreHistory records the applied migrations if goose's history table is empty.
//
// goose starts every history with version 0 and never deletes that row, so an empty table has lost its rows. Tables
// that another tool has created have no history table, and restoreHistory does not create one.
func restoreHistory(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	name := catalog.HistoryTable(d)
	if !catalog.IsEmpty(ctx, db, d, name) {
		return nil
	}

	return withMigrationLock(ctx, db, d, func(s querier) error {
		// After Down, only goose's own tables remain. Their dump needs a history without migrations.
		_, hasTables, err := catalog.LocateTable(ctx, s, d, d.Names().Version)
		if err != nil {
			return err
		}

		versions := []int64{0}
		if hasTables {
			applied, _, err := findAppliedMigrations(ctx, s, d)
			if err != nil {
				return unlessRestored(ctx, s, d, name, err)
			}
			versions = append(versions, applied...)
		}

		return insertIfEmpty(ctx, s, d, name, "(version_id, is_applied) SELECT n, true", versions)
	})
}

// findAppliedMigrations returns the schema version that the tables show, and the numbers of the migrations whose tables
// and indexes exist, up to the first that is absent or incomplete. goose can apply that one and the later ones again,
// because they create only what does not exist.
//
// That is not true of the first migration, so it is an error if that one is incomplete. Once migration 11 has begun,
// the same holds for all that precede it, because they would create tables of schema version 1.
func findAppliedMigrations(ctx context.Context, s querier, d dialect.Dialect) (versions []int64, schemaVersion int, err error) {
	migrations, err := readMigrations(d)
	if err != nil {
		return nil, 0, err
	}
	if len(migrations) == 0 {
		return nil, 0, goose.ErrNoMigrations
	}

	converted, schemaVersion, err := findConversion(ctx, s, d)
	if err != nil {
		return nil, 0, err
	}

	lastRequired := migrations[0].version
	if len(converted) > 0 {
		lastRequired = catalog.LastOfVersionOne
	}

	// A migration without contents leaves no trace. It counts as applied only if a later one is.
	var unconfirmed []int64
	for _, m := range migrations {
		if m.version <= lastRequired {
			if err := requireMigration(ctx, s, d, m, converted); err != nil {
				return nil, 0, err
			}
			versions = append(versions, m.version)
			continue
		}

		if m.version == conversionMigration {
			if schemaVersion != secondSchemaVersion {
				break
			}
			versions = append(versions, m.version)
			continue
		}

		missing, err := m.firstMissing(ctx, s, d)
		if err != nil {
			return nil, 0, err
		}
		if missing != "" || m.hasOtherStatements {
			break
		}

		unconfirmed = append(unconfirmed, m.version)
		if len(m.tables) > 0 || len(m.indexes) > 0 || len(m.newColumns) > 0 {
			versions = append(versions, unconfirmed...)
			unconfirmed = nil
		}
	}

	return versions, schemaVersion, nil
}

// requireMigration returns an error if a table, a column or an index of m is missing. converted lists the tables that
// migration 11 has changed since.
func requireMigration(ctx context.Context, s querier, d dialect.Dialect, m migrationContents, converted []string) error {
	const incomplete = "%w: %s is missing; create it as migrate.Print or watermill-inbox migrate print shows, or restore the whole schema"

	cause := errIncompleteTables
	if len(converted) > 0 {
		m.convert(d, converted)
		cause = errIncompatibleTables
	}

	missing, err := m.firstMissingTable(ctx, s, d)
	if err != nil {
		return err
	}
	if missing != "" {
		return fmt.Errorf(incomplete, cause, missing)
	}

	// The columns come before the indexes, because a newer release may have changed both.
	if err := requireColumns(ctx, s, d, m, converted); err != nil {
		return err
	}

	missing, err = m.firstMissingIndex(ctx, s, d)
	if err != nil {
		return err
	}
	if missing != "" {
		return fmt.Errorf(incomplete, cause, missing)
	}

	return nil
}

// requireColumns returns [errIncompatibleTables] if a column of m's tables is missing.
//
// A release that raises the schema version also renames a column, which keeps its tables from getting a lower version.
func requireColumns(ctx context.Context, s querier, d dialect.Dialect, m migrationContents, converted []string) error {
	for _, name := range m.tables {
		columns := m.columns[name]

		// Outside MySQL, migration 11 converts all of its tables or none.
		if len(converted) > 0 && !isBuiltInMySQL(d) {
			columns = slices.Concat(columns, addedColumns(d.Names())[name])
		}
		if len(columns) == 0 {
			continue
		}

		table, _, err := catalog.LocateTable(ctx, s, d, name)
		if err != nil {
			return err
		}

		_, err = s.ExecContext(ctx, `SELECT t.`+strings.Join(columns, ", t.")+` FROM `+table+` AS t WHERE 1 = 0`)
		if d.Classify(err) == dialect.Missing {
			return fmt.Errorf("%w: %s lacks a column: %w; if a newer release has migrated the tables, use that release", errIncompatibleTables, name, err)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// insertIfEmpty inserts a row for each number, in ascending order, unless the table with the given name has rows.
// columns is the part of the INSERT statement that names the columns and selects their values, where n is the number.
//
// The statement itself tests for rows, because another process may have restored them during the wait for the migration
// lock, and SQLite has no such lock.
func insertIfEmpty(ctx context.Context, s querier, d dialect.Dialect, name, columns string, numbers []int64) error {
	table, _, err := catalog.LocateTable(ctx, s, d, name)
	if err != nil {
		return err
	}

	var rows []string
	for _, n := range numbers {
		rows = append(rows, fmt.Sprintf("SELECT %d AS n", n))
	}

	statement := fmt.Sprintf(`INSERT INTO %[1]s %[2]s FROM (%[3]s) AS numbers WHERE NOT EXISTS (SELECT 1 FROM %[1]s) ORDER BY n`,
		table, columns, strings.Join(rows, " UNION ALL "))
	if _, err := s.ExecContext(ctx, statement); err != nil {
		return fmt.Errorf("restore the rows of %s: %w", name, err)
	}

	if isBuiltInMySQL(d) {
		_, err = s.ExecContext(ctx, `COMMIT`) // autocommit may be off
	}
	return err
}

// withMigrationLock runs fn while holding the migration lock of PostgreSQL or MySQL.
func withMigrationLock(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func(querier) error) error {
	return withPostgresLock(ctx, db, d, func() error { return withMySQLLock(ctx, db, d, fn) })
}
