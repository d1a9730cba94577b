package erasure

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// RequireAllRowsVisible fails if PostgreSQL's row-level security restricts the role on one of the named tables, or on
// any of the library's if none is named. A policy hides rows without an error, so an erasure would succeed and leave
// data behind.
func RequireAllRowsVisible(ctx context.Context, work *uow.UnitOfWork, tables ...string) error {
	active, err := backend.Of(work).RowSecurity(ctx, tables...)
	if err != nil {
		return err
	}
	if active.Found() {
		return fmt.Errorf("%s; %s", active.Cause, active.Remedy)
	}
	return nil
}
