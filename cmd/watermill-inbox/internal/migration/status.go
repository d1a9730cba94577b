package migration

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// This file reports the state of the schema, which has two numbers. The schema version, in the table inbox_schema,
// says which releases can use the tables. The migration number, in the migration history, is that of the latest
// applied migration. A compatible migration leaves the version unchanged.

// schemaJSON is the output of migrate up, down and status.
type schemaJSON struct {
	Dialect string `json:"dialect"`
	Version *int   `json:"version"`         // null if the tables do not exist or have no version row
	Wanted  int    `json:"wanted"`          // the schema version that this release requires
	Current bool   `json:"current"`         // whether the schema is compatible with this release
	Fault   string `json:"fault,omitempty"` // why the schema is not compatible
	// Migration is the latest applied migration. It is omitted if another tool created the tables,
	// the history is empty, or the role cannot read the history.
	Migration int64 `json:"migration,omitempty"`
	// MissingIndexes holds the statements that build the missing indexes.
	MissingIndexes []string `json:"missing_indexes,omitempty"`
	// Grants holds the GRANT statements for the tables that migrate down has recreated.
	Grants []string `json:"grants,omitempty"`
}

// readSchemaStatus returns the schema's status. An incompatible schema is not an error.
func readSchemaStatus(ctx context.Context, db *database.DB) (s schemaJSON, err error) {
	s = schemaJSON{Dialect: db.Dialect.Name, Wanted: dialect.SchemaVersion}
	s.Version, err = db.SchemaVersion(ctx)
	if err != nil {
		return s, err
	}

	// The indexes can be built before an upgrade, so they are also listed for an earlier version.
	if s.Version != nil && *s.Version <= s.Wanted {
		s.MissingIndexes, err = migrate.MissingIndexes(ctx, db.DB, db.Dialect)
		if err != nil {
			return s, err
		}
	}

	switch {
	case s.Version == nil:
		s.Fault = explainMissingVersion(ctx, db)
	case *s.Version == 0:
		s.Fault = "Migration 11 or its reversal is running or was interrupted. To complete it, run: watermill-inbox migrate up (or migrate down --to 10)"
	case *s.Version > s.Wanted:
		s.Fault = fmt.Sprintf("A newer release has migrated the tables to schema version %d, but this release requires %d. Use that release.",
			*s.Version, s.Wanted)
	case *s.Version < s.Wanted:
		s.Fault = fmt.Sprintf("The schema version is %d, but this release requires %d. Run: watermill-inbox migrate up",
			*s.Version, s.Wanted)
	default:
		problem, err := schemaProblem(ctx, db)
		if err != nil {
			return s, err
		}
		s.Fault = problem
	}

	s.Current = s.Fault == ""
	if s.Current {
		// A service's role need not have access to the migration history. The status then omits the number.
		s.Migration, err = migrate.Version(ctx, db.DB, db.Dialect)
		if err != nil && database.SQLState(err) != database.InsufficientPrivilege {
			return s, err
		}
	}

	// The schema version proves migration 11, which the history omits if another tool has applied it.
	if s.Migration > 0 {
		s.Migration = max(s.Migration, catalog.LastOfVersionOne+1)
	}

	return s, nil
}

// printSchemaStatus prints the schema's status and its missing indexes. compatible reports whether the schema is
// compatible with this release, so that the caller decides whether the command fails.
func printSchemaStatus(ctx context.Context, app *cli.App, db *database.DB) (compatible bool, err error) {
	s, err := readSchemaStatus(ctx, db)
	if err != nil {
		return false, err
	}

	historyIsEmpty := s.Current && db.HistoryIsEmpty(ctx)

	return s.Current, app.Print(s, func(w io.Writer) {
		render.Row(w, s.summary(catalog.LatestMigration(db.Dialect)))
		if historyIsEmpty {
			render.Row(w, "The migration history is empty, as after a schema-only dump. To restore it, run: watermill-inbox migrate up")
		}
		if len(s.MissingIndexes) > 0 {
			render.Row(w, "Indexes are missing or incomplete.")
			render.Row(w,
				"Run watermill-inbox migrate up as the table owner. If another tool created the tables, run each of these statements separately, with timeouts disabled:")
			for _, statement := range s.MissingIndexes {
				render.Row(w, statement)
			}
		}
	})
}

// explainMissingVersion returns the cause and the remedy for a schema whose version was not found.
func explainMissingVersion(ctx context.Context, db *database.DB) string {
	if active := db.RowSecurity(ctx); active.OnVersion {
		return fmt.Sprintf("The schema version is not visible: %s. To fix that, %s", active.Cause, active.Remedy)
	}

	table := db.Dialect.Names().Version
	if db.HasVersionTable(ctx) {
		return fmt.Sprintf("The tables have no version, because %s is empty, as after a schema-only dump. To restore the version, run: watermill-inbox migrate up",
			table)
	}

	// "migrate up" would create nothing, because it skips the migrations that the history lists.
	if applied, err := migrate.Version(ctx, db.DB, db.Dialect); err == nil && applied > 0 {
		return fmt.Sprintf("The table %s does not exist, although the history lists migration %d. Restore the missing tables from a backup. "+
			"If all tables were dropped on purpose, also drop %s, and run: watermill-inbox migrate up",
			table, applied, catalog.HistoryTable(db.Dialect))
	}

	return "The tables do not exist. Run: watermill-inbox migrate up"
}

// summary describes the schema's status for the user. latest is the number of this release's last
// migration.
func (s schemaJSON) summary(latest int64) string {
	switch {
	case !s.Current:
		return s.Fault
	case s.Migration > latest:
		return "The schema was migrated by a newer release and is compatible with this release."
	case s.Migration > 0 && s.Migration < latest:
		return fmt.Sprintf("The schema is compatible with this release, but the migrations after number %d are not applied. Run: watermill-inbox migrate up",
			s.Migration)

	// The migration history is absent or unreadable, or the throttle's indexes are missing, so the schema may not be up to date.
	case s.Migration == 0 || len(s.MissingIndexes) > 0:
		return "The schema is compatible with this release."
	}

	return fmt.Sprintf("The schema is up to date. All migrations are applied (latest: %d).", s.Migration)
}

// schemaProblem describes a required table, column or index that is missing, or returns "" if there is
// none. It ignores missing privileges, so a role that can read only the schema version still gets a status.
func schemaProblem(ctx context.Context, db *database.DB) (string, error) {
	err := schema.Check(ctx, db.Inbox.UnitOfWork(), schema.Needs{Inbox: true, Outbox: true, Access: schema.Serve})

	var problems schema.Problems
	if !errors.As(err, &problems) {
		return "", err
	}

	for _, p := range problems {
		if p.Check == schema.TablesCheck || p.Check == schema.IndexCheck {
			return "The schema is incompatible with this release: " + p.Cause + "; " + p.Remedy, nil
		}
	}

	return "", nil
}

func statusCommand(app *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show whether the schema is up to date",
		Args:  cli.NoArgs,
		Long: `Show whether the schema is up to date.

The exit code is 1 if the tables are missing, have no version row, lack an index, or are
incompatible with this release.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				return printStatusAndRequireCompatible(ctx, app, db)
			})
		},
	}
}

// printStatusAndRequireCompatible prints the schema's status, and fails if it is incompatible with this release.
func printStatusAndRequireCompatible(ctx context.Context, app *cli.App, db *database.DB) error {
	compatible, err := printSchemaStatus(ctx, app, db)
	if err != nil {
		return err
	}
	if !compatible {
		return cli.ErrReported
	}
	return nil
}
