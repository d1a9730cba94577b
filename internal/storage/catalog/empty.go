package catalog

import (
	"context"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// HistoryTable returns the unqualified name of the table in which the migration tool records the applied migrations.
func HistoryTable(d dialect.Dialect) string { return d.Names().Version + "_history" }

// IsEmpty reports whether the table with the given unqualified name is known to exist without any row. Migrations never
// leave the version table or the history in that state, but a schema-only dump does.
//
// It returns false if a query fails, because a role may migrate or run a service without reading both tables.
func IsEmpty(ctx context.Context, db Querier, d dialect.Dialect, name string) bool {
	table, exists, err := LocateTable(ctx, db, d, name)
	if err != nil || !exists {
		return false
	}

	query := `SELECT NOT EXISTS (SELECT 1 FROM ` + table + `)`
	if d.Name == dialect.Postgres.Name {
		// A row-level security policy may be hiding the rows.
		query += ` AND NOT row_security_active('` + strings.ReplaceAll(table, "'", "''") + `')`
	}

	var empty bool
	if err := db.QueryRowContext(ctx, query).Scan(&empty); err != nil {
		return false
	}

	return empty
}
