package database

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
)

// WithCurrentSchema is like [With], but first rejects tables of another schema version. Some statements would succeed
// on those, and misread or damage their rows. The check needs only SELECT on the version table.
func WithCurrentSchema(ctx context.Context, app *cli.App, fn func(context.Context, *DB) error) error {
	return With(ctx, app, func(ctx context.Context, db *DB) error {
		if err := schema.CheckVersion(ctx, db.UnitOfWork); err != nil {
			return err
		}

		return fn(ctx, db)
	})
}
