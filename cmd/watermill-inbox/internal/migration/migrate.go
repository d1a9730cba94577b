// Package migration implements the migrate command: up, throttle, status, print and down.
package migration

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// Command returns the migrate command with its subcommands.
func Command(app *cli.App) *cobra.Command {
	cmd := cli.Group("migrate", "Manage the database schema")
	cmd.AddCommand(upCommand(app), throttleCommand(app), statusCommand(app), printCommand(app), downCommand(app))
	return cmd
}

func upCommand(app *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "up",
		Short: "Create the tables or apply missing migrations",
		Args:  cli.NoArgs,
		Long: `Create the tables or apply missing migrations, and build any missing indexes.

It is safe to run this command repeatedly or concurrently. A missing SQLite file is created. A
schema named by --schema must already exist.

If the tables have lost their version rows, as in a schema-only dump, the command checks which tables
and indexes exist, and restores those rows. It deletes nothing. On tables that another tool created,
it only restores a missing schema version.

On PostgreSQL without --schema, new tables are created in the first schema of search_path, and hide
any tables of a later schema. If the first schema has the role's name and the role can read those
tables, the command changes nothing, and the exit code is 2. Otherwise, as for a tenant's schema, it
prints a warning.

On a read-only database, the command succeeds if no migration is pending, and otherwise fails.

An index build on a large table waits for open transactions, such as a backup. Running services
continue meanwhile, except on SQLite and Galera.

Migration 11 is incompatible with earlier releases, so stop their processes first. The command waits
up to 25 seconds for their heartbeats to expire, and at least 6 seconds for a first heartbeat. It fails
if a router or forwarder is still running, but cannot detect producers, webhooks or handlers that use
Chain. It also fails if another session keeps the tables locked. After an interruption, run it again.

The exit code is 1 if a migration fails, or the resulting schema is incompatible with this release.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Open the database directly instead of with database.With, so that a missing SQLite file is created.
			const createFile = true
			db, err := database.Open(app, createFile)
			if err != nil {
				return err
			}

			return db.RunAndClose(cmd.Context(), func(ctx context.Context, db *database.DB) error {
				if err := rejectHidingTables(ctx, db); err != nil {
					return err
				}

				if err := migrateUp(ctx, app, db); err != nil {
					return err
				}

				return printStatusAndRequireCompatible(ctx, app, db)
			})
		},
	}
}

// rejectHidingTables makes the same check as [migrate.Up], but returns a usage error that names this program's flag.
func rejectHidingTables(ctx context.Context, db *database.DB) error {
	shadowing, found, err := catalog.FindShadowing(ctx, db.DB, db.Dialect)
	if err != nil {
		return engine.Explain(ctx, db.Dialect, engine.Pool(db.DB), err)
	}
	if !found || !shadowing.IsAccidental() {
		return nil
	}

	return cli.Usagef("new tables in the role's schema %[1]q would hide the existing tables in the schema %[2]q, so nothing was changed; "+
		"to migrate the existing tables, pass --schema %[2]s; to create separate tables, pass --schema %[1]s",
		shadowing.NewSchema, shadowing.ExistingSchema)
}

// migrateUp runs [migrate.Up]. It writes an audit line for each table whose version rows Up has restored, and one for
// the migrations.
func migrateUp(ctx context.Context, app *cli.App, db *database.DB) error {
	var emptied []string
	for _, table := range []string{db.Dialect.Names().Version, catalog.HistoryTable(db.Dialect)} {
		if catalog.IsEmpty(ctx, db.DB, db.Dialect, table) {
			emptied = append(emptied, table)
		}
	}

	return runAndAudit(ctx, app, db, "migrate up", func() error {
		err := withProgress(app, func(progress func(string)) error {
			return migrate.UpWithProgress(ctx, db.DB, db.Dialect, progress)
		})
		if err != nil {
			return err
		}

		for _, table := range emptied {
			app.Audit("migrate up", "restore the rows of "+table, 1)
		}
		return nil
	})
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

	// If the database is unreachable, "check" diagnoses the cause.
	if err != nil && db.PingContext(ctx) == nil {
		return database.MigrationError{Err: err}
	}
	return err
}
