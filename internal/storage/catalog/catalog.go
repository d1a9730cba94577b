// Package catalog asks the database which of the library's tables and indexes exist, for package migrate and the CLI.
//
// It searches only the schema being migrated: the configured schema, or else the session's current one. Its queries
// embed table and schema names, which is safe because Dialect.Validate allows only letters, digits and underscores.
package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// Querier is a pool, a connection or a transaction.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// LocateTable looks for the table with the given unqualified name, and returns its quoted name and whether it exists.
// For a custom dialect of another database, it reports no table.
func LocateTable(ctx context.Context, db Querier, d dialect.Dialect, name string) (table string, exists bool, err error) {
	schema := d.Names().Schema

	var row *sql.Row
	switch {
	case d.Name == dialect.SQLite.Name:
		row = db.QueryRowContext(ctx, `SELECT '"' || name || '"' FROM sqlite_master WHERE name = '`+name+`'`)

	case d.Name == dialect.Postgres.Name: // relkind r and p are ordinary and partitioned tables
		row = db.QueryRowContext(ctx, fmt.Sprintf(`
			SELECT format('%%I.%%I', n.nspname, c.relname) FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
			WHERE c.relname = '%s' AND c.relkind IN ('r', 'p') AND n.nspname = coalesce(nullif('%s', ''), current_schema())`, name, schema))

	case d.Name == dialect.MySQL.Name && backend.Of(d).Stepwise: // a dialect built from scratch is not stepwise, and may lack this catalog
		row = db.QueryRowContext(ctx, "SELECT CONCAT('`', table_schema, '`.`', table_name, '`') FROM information_schema.tables "+
			`WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ?`, schema, name)

	default:
		return "", false, nil
	}

	err = row.Scan(&table)
	if errors.Is(err, sql.ErrNoRows) {
		return "", false, nil
	}
	if err != nil {
		return "", false, err
	}

	return table, true, nil
}

// HasIndex reports whether a table that [LocateTable] has found has a valid index with the given name. Both names are
// unqualified.
//
// It is true for every partitioned PostgreSQL table. The user has created that table and named its indexes, and the
// stores check at startup that those indexes detect duplicates.
func HasIndex(ctx context.Context, db Querier, d dialect.Dialect, table, index string) (exists bool, err error) {
	schema := d.Names().Schema

	var row *sql.Row
	switch d.Name {
	case dialect.Postgres.Name:
		row = db.QueryRowContext(ctx, fmt.Sprintf(`
			SELECT t.relkind = 'p' OR EXISTS (
				SELECT FROM pg_catalog.pg_index AS i JOIN pg_catalog.pg_class AS c ON c.oid = i.indexrelid
				WHERE i.indrelid = t.oid AND i.indisvalid AND c.relname = '%s')
			FROM pg_catalog.pg_class AS t JOIN pg_catalog.pg_namespace AS n ON n.oid = t.relnamespace
			WHERE t.relname = '%s' AND n.nspname = coalesce(nullif('%s', ''), current_schema())`, index, table, schema))

	case dialect.MySQL.Name:
		row = db.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.statistics
			WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? AND index_name = ?`, schema, table, index)

	default: // SQLite
		row = db.QueryRowContext(ctx, `SELECT count(*) > 0 FROM sqlite_master WHERE tbl_name = '`+table+`' AND name = '`+index+`'`)
	}

	err = row.Scan(&exists)
	return exists, err
}
