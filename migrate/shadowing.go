package migrate

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// checkHiddenTables fails if the first migration would accidentally hide the tables of a later schema in PostgreSQL's
// search_path. It only warns if that may be intended, as with the path "tenant, public".
func checkHiddenTables(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	shadowing, found, err := catalog.FindShadowing(ctx, db, d)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}

	if shadowing.IsAccidental() {
		return fmt.Errorf("new tables in the role's schema %[1]q would hide the existing tables in the schema %[2]q, "+
			"and services would handle redelivered messages again, so nothing was changed; "+
			"to migrate the existing tables, set dialect.Names.Schema to %[2]q; to create separate tables, set it to %[1]q",
			shadowing.NewSchema, shadowing.ExistingSchema)
	}

	logTablesHidden.Log(watermill.NewSlogLogger(slog.Default()), watermill.LogFields{
		"new_schema":      shadowing.NewSchema,
		"existing_schema": shadowing.ExistingSchema,
	})
	return nil
}
