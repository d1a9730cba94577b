package database

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// HasThrottleTables reports whether the command "migrate throttle" has created the tables of package router/throttle.
// It needs no privileges on those tables.
func (db *DB) HasThrottleTables(ctx context.Context) (exists bool, err error) {
	names := db.Dialect.Names()
	table := names.Stored + "_throttles"
	switch db.Dialect.Name {
	case dialect.Postgres.Name:
		// Every role can read the catalog. Without a configured schema, the table must be on the search path.
		const query = `SELECT EXISTS (SELECT FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
			WHERE c.relname = $1 AND (n.nspname = $2 OR $2 = '' AND pg_table_is_visible(c.oid)))`
		err = db.QueryRowContext(ctx, query, table, names.Schema).Scan(&exists)

	// MySQL hides a table from a user without privileges on it. "migrate throttle" also adds the index _tenant_due to
	// inbox_stored. Such a user can see that index, so the query accepts either the table or the index.
	case dialect.MySQL.Name:
		err = db.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.statistics
			WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND (table_name = ? OR table_name = ? AND index_name = ?)`,
			names.Schema, table, names.Stored, names.Stored+"_tenant_due").Scan(&exists)
	default: // SQLite
		err = db.QueryRowContext(ctx, `SELECT count(*) > 0 FROM sqlite_master WHERE name = ?`, table).Scan(&exists)
	}

	return exists, err
}
