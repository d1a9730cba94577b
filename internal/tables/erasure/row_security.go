package erasure

import (
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/rowsecurity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PostgreSQL's row-level security policies hide rows from a role without any error. An erasure can then succeed and
// still leave data behind. The functions in this file tell the operator about that possibility.

// RequireAllRowsVisible fails if policies can hide rows of the library's tables from the role. The stores call it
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

// WarnOfRowSecurity logs a warning if policies may have hidden rows from an erasure. The stores' Erase methods call
// it. A store has no logger, so the warning goes to logline.Unset, which passes it to slog's default logger.
func WarnOfRowSecurity(ctx context.Context, work *uow.UnitOfWork) {
	if active := findRowSecurity(ctx, work); active.Found() {
		fields := active.Fields()
		fields["operation"] = "erase"
		rowsecurity.LogActive.Log(logline.Unset{}, fields)
	}
}

// AddRowSecurity queries the database of each store for active policies. It adds the findings to r.RowSecurity,
// once if both stores have the same finding. If there is any, it notes in r.NotReached that hidden rows were not
// erased. It skips a nil or invalid store.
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

// findRowSecurity queries the database for policies that apply to the library's tables. A check that only warns must
// not fail a completed erasure. findRowSecurity therefore ignores errors. If possible, it also stays out of the
// caller's transaction, which a failed query would abort.
func findRowSecurity(ctx context.Context, work *uow.UnitOfWork) rowsecurity.Finding {
	active, _ := backend.Of(work).RowSecurity(sqlrun.DetachIfPossible(ctx, work))
	return active
}
