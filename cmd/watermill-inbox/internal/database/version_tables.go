package database

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// HasVersionTable reports whether the table of the schema version can be read, even if it has no row.
func (db *DB) HasVersionTable(ctx context.Context) bool {
	var version *int
	_, err := db.Diagnostics("schema.sql").RowWithoutTx(ctx, "read_schema_version", nil, &version)
	return err == nil
}

// HistoryIsEmpty reports whether the migration history has lost its rows, as in a schema-only dump. It is false for the
// tables of another migration tool, which have no history table.
func (db *DB) HistoryIsEmpty(ctx context.Context) bool {
	return catalog.IsEmpty(ctx, db.DB, db.Dialect, catalog.HistoryTable(db.Dialect))
}
