package migration

import (
	"context"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// throttleCommand returns the command "migrate throttle". The throttle tables are optional, so the numbered migrations
// of "migrate up" do not create them.
func throttleCommand(app *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "throttle",
		Short: "Create the tables and indexes for throttled consumers",
		Args:  cli.NoArgs,
		Long: `Create the tables and indexes for throttled consumers, and build any other missing indexes.

Run this command after "migrate up". It is safe to run it repeatedly or concurrently. An index build
on a large or busy table waits for open transactions. On SQLite and Galera, it blocks writes.

For another migration tool, use "migrate print --throttle".`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				// The checks before and after the migration only decide whether to write an audit line, so their
				// errors are ignored. If the catalog cannot be read, migrate.Throttle returns that error.
				existed, _ := db.HasThrottleTables(ctx)
				err := migrate.Throttle(ctx, db.DB, db.Dialect)

				// Audit the creation of the tables even if a later step, such as an index build, has failed. An audit
				// line takes one target and a count of changes. The table of stored messages stands for the whole
				// migration, which counts as one change.
				if exists, _ := db.HasThrottleTables(ctx); exists && !existed {
					app.Audit("migrate throttle", db.Dialect.Names().Stored, 1)
				}
				if err != nil {
					return err
				}

				app.Notef("The throttle tables and indexes are ready.")
				return printStatusAndRequireCompatible(ctx, app, db)
			})
		},
	}
}

// throttleSQL returns the script that [migrate.Throttle] applies, with the table names of d, for "migrate print
// --throttle". It does not validate d.
func throttleSQL(d dialect.Dialect) (string, error) {
	script, err := fs.ReadFile(d.Migrations, "optional/throttle.sql")
	return d.Rewrite(string(script)), err
}
