package erasure

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/rowsecurity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// WarnOfRowSecurity logs a warning if policies may have hidden rows from an erasure. It uses log/slog,
// because a store has no logger.
func WarnOfRowSecurity(ctx context.Context, work *uow.UnitOfWork) {
	if active := findRowSecurity(ctx, work); active.Found() {
		fields := active.Fields()
		fields["operation"] = "erase"
		rowsecurity.LogActive.Log(logline.Unset{}, fields)
	}
}

// AddRowSecurity adds the row-level security of the stores to r. It skips a nil or invalid store.
func (r *Result) AddRowSecurity(ctx context.Context, stores ...Store) {
	for _, store := range stores {
		if store == nil || store.UnitOfWork().Validate() != nil {
			continue
		}

		active := findRowSecurity(ctx, store.UnitOfWork())
		if active.Found() && !slices.Contains(r.RowSecurity, active) {
			r.RowSecurity = append(r.RowSecurity, active)
		}
	}

	if len(r.RowSecurity) > 0 {
		r.NotReached = slices.Insert(r.NotReached, 0, "rows that row-level security hides from this role")
	}
}

// findRowSecurity ignores errors, because a check that only warns must not fail a completed erasure.
func findRowSecurity(ctx context.Context, work *uow.UnitOfWork) rowsecurity.Finding {
	active, _ := backend.Of(work).RowSecurity(optional.Apart(ctx, work))
	return active
}
