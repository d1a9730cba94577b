package catalog

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// LastOfVersionOne is the number of the last migration of schema version 1.
const LastOfVersionOne = 10

// SideTables returns the unqualified names of the tables that only schema version 1 has.
func SideTables(d dialect.Dialect) []string {
	n := d.Names()
	return []string{
		n.Stored + "_marks", n.Stored + "_expiries",
		n.Outbox + "_marks", n.Outbox + "_unclassified", n.Outbox + "_errors",
		n.Version + "_pause_ends", n.Version + "_reports",
	}
}

// HasColumn reports whether the table with the given unqualified name exists and has the column. Without a configured
// schema, it finds a PostgreSQL table through search_path.
func HasColumn(ctx context.Context, db Querier, d dialect.Dialect, table, column string) (exists bool, err error) {
	schema := d.Names().Schema

	var query string
	switch d.Name {
	case dialect.SQLite.Name:
		query = fmt.Sprintf(`SELECT count(*) > 0 FROM pragma_table_info('%s') WHERE name = '%s'`, table, column)

	case dialect.MySQL.Name:
		query = fmt.Sprintf(`SELECT COUNT(*) > 0 FROM information_schema.columns
			WHERE table_schema = COALESCE(NULLIF('%s', ''), DATABASE()) AND table_name = '%s' AND column_name = '%s'`, schema, table, column)

	default: // PostgreSQL, or a compatible server
		query = fmt.Sprintf(`SELECT count(*) > 0 FROM pg_catalog.pg_attribute
			WHERE attrelid = to_regclass(concat_ws('.', quote_ident(nullif('%s', '')), quote_ident('%s'))) AND attname = '%s'`, schema, table, column)
	}

	err = db.QueryRowContext(ctx, query).Scan(&exists)
	return exists, err
}
