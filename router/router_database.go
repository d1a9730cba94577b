package router

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/dbsettings"
)

// warnOfDatabase logs a warning for each database setting that can lose messages or disrupt delivery.
// It returns the cause of the warning about an unsupported engine, or "".
func (r *Router) warnOfDatabase(ctx context.Context) (unsupported string) {
	report := dbsettings.Read(ctx, r.cfg.UnitOfWork)
	report.Log(r.logger)

	r.store.missingKeyIndex = report.MissingKeyIndex()
	return report.UnsupportedEngine()
}
