package erasure

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// RequireAllRowsVisible fails if PostgreSQL's row-level security is active for the role on one of the library's
// tables. A policy hides rows without an error, so an erasure would succeed and leave data behind. The stores call it
// before an erasure or a dry run.
func RequireAllRowsVisible(ctx context.Context, work *uow.UnitOfWork) error {
	active, err := backend.Of(work).RowSecurity(ctx)
	if err != nil {
		return err
	}
	if active.Found() {
		return fmt.Errorf("%s; %s", active.Cause, active.Remedy)
	}
	return nil
}
