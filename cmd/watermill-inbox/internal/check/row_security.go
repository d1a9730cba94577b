package check

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/rowsecurity"
)

// checkRowSecurity warns if policies may hide rows from the role. It runs before the checks that read
// the tables, because a policy can make those fail.
func checkRowSecurity(ctx context.Context, db *database.DB) []Finding {
	if active := db.RowSecurity(ctx); active.Found() {
		return []Finding{warn(rowsecurity.Check, active.Cause, active.Remedy)}
	}
	return nil
}
