package migrate

import (
	"context"
	"database/sql"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/pressly/goose/v3/database"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// A new database gets the current schema from one file, and a history that lists every migration. It then equals a
// database that has run them, so nothing else has to tell the two apart.

const currentSchemaFile = "current/schema.sql"

// hasCurrentSchema reports whether d has the migrations of a built-in dialect. A copy of their directory may have the
// file too, but its author can have changed or added a migration, which the file would silently omit.
func hasCurrentSchema(d dialect.Dialect) bool {
	for _, builtIn := range []dialect.Dialect{dialect.Postgres, dialect.SQLite, dialect.MySQL} {
		if d.Name == builtIn.Name && d.Migrations == builtIn.Migrations {
			return hasKnownCatalog(d)
		}
	}
	return false
}

// createIfNew creates the current schema, unless the database has an applied migration or any of the library's tables.
// It reports whether [Up] has nothing left to do.
func createIfNew(ctx context.Context, db *sql.DB, d dialect.Dialect) (isComplete bool, err error) {
	text, err := fs.ReadFile(d.Migrations, currentSchemaFile)
	if err != nil {
		return false, err
	}
	statements := splitStatements(d.Rewrite(string(text)))

	var isUsed bool
	create := func(conn *sql.Conn) error {
		err := readLatest(ctx, conn, d, func(q querier) (err error) {
			isUsed, err = hasMigrationOrTable(ctx, q, d, statements)
			return err
		})
		if err != nil {
			return err
		}
		if isUsed {
			return nil
		}

		return createSchema(ctx, conn, d, statements)
	}

	err = withPostgresLock(ctx, db, d, func() error { return withMigrationConn(ctx, db, d, create) })
	if err != nil {
		return false, err
	}

	// Another process may have created the schema during the wait for the lock. On PostgreSQL, the file skips an index
	// whose name is taken, and Up must then build it under another name.
	if isUsed || d.Name == dialect.Postgres.Name {
		return isUpToDate(ctx, db, d), nil
	}

	return true, nil
}

// hasMigrationOrTable reports whether the history lists a migration, or a table exists that statements, an earlier
// schema or [Throttle] would create. Services with different version tables can share such a table.
func hasMigrationOrTable(ctx context.Context, q querier, d dialect.Dialect, statements []string) (bool, error) {
	applied, err := appliedVersion(ctx, q, d)
	if err != nil {
		return false, err
	}
	if applied > 0 {
		return true, nil
	}

	tables := append(catalog.SideTables(d), d.Names().Stored+"_throttles")
	for _, statement := range statements {
		if match := createdTablePattern.FindStringSubmatch(statement); match != nil {
			tables = append(tables, match[1])
		}
	}

	for _, table := range tables {
		_, exists, err := catalog.LocateTable(ctx, q, d, table)
		if err != nil {
			return false, err
		}
		if exists {
			return true, nil
		}
	}

	return false, nil
}

// createdTablePattern captures the unquoted and unqualified name in a CREATE TABLE statement with the configured names.
var createdTablePattern = regexp.MustCompile(`^CREATE TABLE \S*?(\w+)\W \(`)

// createSchema runs the statements of [currentSchemaFile], and records every migration.
//
// SQLite has no migration lock, so another process can get here too. The loser's first statement then fails, and
// [retryOnSQLite] starts again.
func createSchema(ctx context.Context, conn *sql.Conn, d dialect.Dialect, statements []string) error {
	// This query precedes the transaction, because SQLite's busy timeout does not apply to one that has begun by reading.
	_, hasHistory, err := catalog.LocateTable(ctx, conn, d, catalog.HistoryTable(d))
	if err != nil {
		return err
	}

	// MySQL commits each CREATE TABLE separately. Only the last statement, which inserts the schema version, can share a
	// transaction with the history. After an interruption, the database therefore has some tables and neither of those,
	// and the migrations complete it, because each of their statements skips what exists.
	if isBuiltInMySQL(d) {
		last := len(statements) - 1
		if err := execAll(ctx, conn, statements[:last]); err != nil {
			return err
		}
		statements = statements[last:]
	}

	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	if err := execAll(ctx, tx, statements); err != nil {
		return err
	}

	if err := recordAllMigrations(ctx, tx, d, hasHistory); err != nil {
		return err
	}

	return tx.Commit()
}

// recordAllMigrations adds every migration to goose's history, and first creates that table unless hasHistory is true.
func recordAllMigrations(ctx context.Context, tx *sql.Tx, d dialect.Dialect, hasHistory bool) error {
	table := gooseTable(d, "_history")
	var rows []string

	if !hasHistory {
		history, err := database.NewStore(database.Dialect(d.Name), table)
		if err != nil {
			return err
		}
		if err := history.CreateVersionTable(ctx, tx); err != nil {
			return err
		}
		rows = append(rows, "(0, true)") // goose starts every history with version 0
	}

	// The numbers of the built-in migrations have no gaps.
	for i := range catalog.LatestMigration(d) {
		rows = append(rows, fmt.Sprintf("(%d, true)", i+1))
	}

	_, err := tx.ExecContext(ctx, `INSERT INTO `+table+` (version_id, is_applied) VALUES `+strings.Join(rows, ", "))
	return err
}

// execAll runs statements in order, and stops at the first error.
func execAll(ctx context.Context, q querier, statements []string) error {
	for _, statement := range statements {
		if _, err := q.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}
