package database

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/rowsecurity"
)

// RowSecurity describes the row-level security that restricts the role on the library's tables. Its policies can
// hide rows, so that a table looks empty. If the query fails, as it does without USAGE on the schema, the result is
// empty. The error is dropped, because the callers' other queries report the missing privilege.
func (db *DB) RowSecurity(ctx context.Context) rowsecurity.Finding {
	active, _ := backend.Of(db.UnitOfWork).RowSecurity(ctx)
	return active
}
