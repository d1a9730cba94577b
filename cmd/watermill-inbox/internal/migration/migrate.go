// Package migration implements the migrate command: up, throttle, status, print and down.
package migration

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// controlMigration is the number of the migration that creates the tables for operator controls.
const controlMigration = 3

// optionalMigrations lists the migrations that [migrate.Up] skips if the role may not create tables.
// Each text completes "Services run without it, but".
var optionalMigrations = map[int64]string{
	controlMigration: "pause, cancel, reschedule, erase and recurring messages are unavailable",
	4:                "cannot detect changes to recurring messages",
	6:                "the console cannot show whether they are running",
	7:                "unclassified publish errors count toward the limit of 5 rejections",
	8:                "a crash loop does not end, and the summary omits stopped forwarders, timeouts and some publish errors",
	9:                "the summary omits hung handlers",
}

// Command returns the migrate command with its subcommands.
func Command(app *cli.App) *cobra.Command {
	cmd := cli.Group("migrate", "Manage the database schema")
	cmd.AddCommand(upCommand(app), throttleCommand(app), statusCommand(app), printCommand(app), downCommand(app))
	return cmd
}

func upCommand(app *cli.App) *cobra.Command {
	var skipIndexes bool
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Create the tables or apply missing migrations",
		Args:  cli.NoArgs,
		Long: `Create the tables or apply missing migrations, then build any missing indexes.

It is safe to run this command repeatedly or concurrently. A missing SQLite file is created. A
schema named by --schema must already exist.

An index build on a large table waits for open transactions, such as a backup. With --skip-indexes,
the command leaves those builds to a later "migrate up". Services can run without the indexes.

If the role may not create tables, the command stops before migration 3, 4 or 6 to 9 with a warning, because
services can run without the later migrations. The exit code is then 0, and the owner of the tables
must apply them. The exit code is 1 if the resulting schema is incompatible with this release.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Open the database directly instead of with database.With, so that a missing SQLite file is created.
			const createFile = true
			db, err := database.Open(app, createFile)
			if err != nil {
				return err
			}

			return db.RunAndClose(cmd.Context(), func(ctx context.Context, db *database.DB) error {
				up := func() error { return migrate.Up(ctx, db.DB, db.Dialect) }
				if err := runAndAudit(ctx, app, db, "migrate up", up); err != nil {
					return err
				}
				warnIfSkipped(ctx, app, db)

				if !skipIndexes {
					if err := buildIndexes(ctx, app, db); err != nil {
						return err
					}
				}

				return printStatusAndRequireCompatible(ctx, app, db)
			})
		},
	}

	cmd.Flags().BoolVar(&skipIndexes, "skip-indexes", false, "do not build the indexes of large or busy tables")
	return cmd
}

// warnIfSkipped warns if [migrate.Up] has stopped before an optional migration. Up returns nil in that case, so call
// warnIfSkipped only after a successful Up: a migration that is still missing was then skipped.
func warnIfSkipped(ctx context.Context, app *cli.App, db *database.DB) {
	version, err := migrate.Version(ctx, db.DB, db.Dialect)
	if err != nil {
		return // printStatusAndRequireCompatible reports an unreadable history
	}

	next := version + 1
	if effect, skipped := optionalMigrations[next]; skipped {
		app.Notef("WARNING: migration %d was skipped, because this role may not create tables. "+
			"Services run without it, but %s. The owner of the tables must run: watermill-inbox migrate up",
			next, effect)
	}
}

// buildIndexes announces and builds the missing optional indexes. If the build fails, it only prints the error:
// deployments can proceed without the indexes, and the status lists the missing ones. It returns an error if it
// cannot list the missing indexes, or if the build fails after ctx is canceled.
func buildIndexes(ctx context.Context, app *cli.App, db *database.DB) error {
	missing, err := migrate.MissingIndexes(ctx, db.DB, db.Dialect)
	if err != nil {
		return err
	}

	if len(missing) > 0 {
		effect := "Services can start and run during the build, which waits for open transactions, such as a backup. " +
			"To build the indexes later, use --skip-indexes."
		if db.Dialect.Name == dialect.SQLite.Name {
			effect = "SQLite blocks writes during the build."
		}
		app.Notef("Building indexes. %s\n%s", effect, strings.Join(missing, "\n"))
	}

	err = migrate.BuildIndexes(ctx, db.DB, db.Dialect)
	if err != nil && ctx.Err() == nil {
		app.Notef("%v", err)
		return nil
	}

	return err
}

// runAndAudit runs change, which applies or rolls back migrations, and returns its error. It writes an audit line if
// the number of the latest applied migration has changed. It does so even after an error, because the migrations before
// the failed one have taken effect.
func runAndAudit(ctx context.Context, app *cli.App, db *database.DB, action string, change func() error) error {
	before, _ := migrate.Version(ctx, db.DB, db.Dialect) // change reports an unreadable history
	err := change()

	after, readErr := migrate.Version(ctx, db.DB, db.Dialect)
	if readErr == nil && after != before {
		// The count is the number of migrations, whether they were applied or rolled back.
		count := max(after-before, before-after)
		app.Audit(action, fmt.Sprintf("version %d to %d", before, after), int(count))
	}

	return err
}
