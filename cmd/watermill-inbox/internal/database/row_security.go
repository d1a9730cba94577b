package database

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/rowsecurity"
)

// RowSecurity describes the row-level security that is active for the role on the library's tables. It
// finds nothing if the query fails, as it does without USAGE on the schema. Other checks explain that.
func (db *DB) RowSecurity(ctx context.Context) rowsecurity.Finding {
	active, _ := backend.Of(db.UnitOfWork).RowSecurity(ctx)
	return active
}
