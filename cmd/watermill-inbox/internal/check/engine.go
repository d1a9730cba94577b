package check

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
)

// checkEngine warns about an unsupported engine. It runs early, because most other checks fail on
// such an engine, and a failure skips the remaining checks.
func checkEngine(ctx context.Context, db *database.DB) []Finding {
	if cause := engine.Cause(ctx, db.Dialect, engine.Pool(db.DB)); cause != "" {
		return []Finding{warn(engine.Check, cause, engine.Remedy)}
	}
	return nil
}
