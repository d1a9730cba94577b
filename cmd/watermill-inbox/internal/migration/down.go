package migration

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const controlMigration = 3 // creates the tables for operator controls

func downCommand(app *cli.App) *cobra.Command {
	var to int64
	var all bool
	cmd := app.WithYesFlag(&cobra.Command{
		Use:   "down",
		Short: "Roll back migrations with --to, or drop the tables with --all",
		Args:  cli.NoArgs,
		Long: `Roll back migrations, or drop the tables. Either --to or --all is required.

With --all, the command drops the tables, including all messages and deduplication records.

With --to, the command rolls back the migrations after the given number and keeps all
messages. Stop the processes of this release first.

--to 10 returns to schema version 1, for an earlier release. The command waits up to 25 seconds for
heartbeats to expire, and fails if a router or forwarder is still running. It prints the GRANT
statements for the tables that it recreates. Before you start that release, set its Retention,
because its defaults purge dead messages and deduplication records that this release retains.

Rolling back further deletes what each migration records:
  10  the ends of pauses, which then last until a resume
   9  the records of handlers that ran past their timeout
   8  the counts of expired leases, the publish errors of outages, and the routers' reports
   7  the counts of unclassified publish errors
   3  all pauses, and the marks of canceled and erased messages`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hasTo := cmd.Flags().Changed("to")
			switch {
			case hasTo && all:
				return cli.Usagef("--to and --all cannot be combined; --to keeps all messages, and --all deletes them")
			case !hasTo && !all:
				return cli.Usagef("nothing was changed; pass --to with the number of the last migration to keep, or --all to drop the tables and all messages")
			case hasTo && to < 1: // --to never deletes messages
				return cli.Usagef("--to: %d is out of range; use the number of the last migration to keep (1 or more), or pass --all instead to drop the tables and all messages",
					to)
			}

			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				if !all {
					return rollBackTo(ctx, app, db, to)
				}

				if err := dropTables(ctx, app, db); err != nil {
					return err
				}

				// Unlike "migrate status", this command succeeds although the tables are missing.
				_, err := printSchemaStatus(ctx, app, db)
				return err
			})
		},
	})

	cmd.Flags().Int64Var(&to, "to", 0, "number of the last migration to keep, as shown by \"migrate print\"")
	cmd.Flags().BoolVar(&all, "all", false, "drop the tables, including all messages and deduplication records")
	return cmd
}

// dropTables asks for confirmation, and rolls back all migrations, which drops the tables with their messages.
// runAndAudit writes the audit line.
func dropTables(ctx context.Context, app *cli.App, db *database.DB) error {
	names := db.Dialect.Names()
	err := app.Confirm(ctx, "drop the tables %s, %s, %s, %s and %s.\n"+
		"All messages and deduplication records will be lost, so redelivered messages will be handled again",
		names.Inbox, names.Stored, names.Failures, names.Outbox, names.Version)
	if err != nil {
		return err
	}

	return runAndAudit(ctx, app, db, "migrate down", func() error { return migrate.Down(ctx, db.DB, db.Dialect) })
}

// rollBackTo asks for confirmation, and rolls back the migrations whose number is greater than version. runAndAudit
// writes the audit line.
func rollBackTo(ctx context.Context, app *cli.App, db *database.DB, version int64) error {
	current, err := migrate.Version(ctx, db.DB, db.Dialect)
	if err != nil {
		return err
	}

	// The schema version is 0 if migration 11 was interrupted on MySQL. The history does not list it then.
	schemaVersion, err := db.SchemaVersion(ctx)
	if err != nil {
		return err
	}
	isConverted := current >= catalog.LastOfVersionOne && schemaVersion != nil && *schemaVersion != 1
	changesSchemaVersion := version <= catalog.LastOfVersionOne && (isConverted || current > catalog.LastOfVersionOne || db.HistoryIsEmpty(ctx))

	// current is 0 if no migration is recorded, as when another tool created the tables. That does not show that
	// there is nothing to roll back, so the case is left to migrate.BackTo.
	if current > 0 && current <= version && !changesSchemaVersion {
		app.Notef("Nothing to roll back: the latest applied migration is %d.", current)
		return printRollback(ctx, app, db, nil)
	}

	// The rollback includes migration 3, and drops the data in its tables: pauses, marks, schedules, activity counts
	// and attempt errors. An empty history does not rule that out, because migrate.BackTo restores it first.
	mayHaveControls := current >= controlMigration || db.HistoryIsEmpty(ctx)
	if version < controlMigration && mayHaveControls {
		app.Notef("WARNING: rolling back migration 3 ends all pauses. The marks of canceled and erased messages are lost, so these messages " +
			"will appear as processed or published. The activity counts, attempt errors and progress of recurring messages are also deleted.")
	}

	if changesSchemaVersion {
		app.Notef("WARNING: set Retention in the earlier release before you start it. By default, it purges deduplication records after 7 days " +
			"and dead messages after 30 days, which this release retains for 35 days and indefinitely. The same applies to its forward command.")
	}

	err = app.Confirm(ctx, "roll back the migrations after number %d. No messages will be deleted", version)
	if err != nil {
		return err
	}

	err = runAndAudit(ctx, app, db, "migrate down", func() error {
		return withProgress(app, func(progress func(string)) error {
			return migrate.BackToWithProgress(ctx, db.DB, db.Dialect, version, progress)
		})
	})
	if err != nil {
		return err
	}

	if !changesSchemaVersion {
		return printRollback(ctx, app, db, nil)
	}

	grants, err := listGrants(ctx, db)
	if err != nil {
		return err
	}
	return printRollback(ctx, app, db, grants)
}

// printRollback prints the result of a rollback. Schema version 1 is its purpose, so that is not reported as a fault.
func printRollback(ctx context.Context, app *cli.App, db *database.DB, grants []string) error {
	s, err := readSchemaStatus(ctx, db)
	if err != nil {
		return err
	}
	if s.Version == nil || *s.Version != 1 {
		_, err := printSchemaStatus(ctx, app, db)
		return err
	}

	s.Fault = ""
	s.Grants = grants
	s.Migration, err = migrate.Version(ctx, db.DB, db.Dialect)
	if err != nil {
		return err
	}

	return app.Print(s, func(w io.Writer) {
		render.Row(w, fmt.Sprintf("The rollback is complete. The schema version is 1, and the latest applied migration is %d.", s.Migration))

		if len(s.Grants) > 0 {
			render.Row(w, "Before you start the earlier release, grant each service's role access to the recreated tables. "+
				"Without it, that release ignores pauses and misreports canceled messages.")
		}
		for _, grant := range s.Grants {
			render.Row(w, grant)
		}

		if len(s.MissingIndexes) > 0 {
			render.Row(w, "Before the next upgrade, these statements can build the indexes that it requires:")
		}
		for _, statement := range s.MissingIndexes {
			render.Row(w, statement)
		}
	})
}

// listGrants returns the GRANT statements for the tables that the reversal of migration 11 has recreated, unless a
// further rollback has dropped them again.
func listGrants(ctx context.Context, db *database.DB) (grants []string, err error) {
	if db.Dialect.Name == dialect.SQLite.Name {
		return nil, nil
	}

	for _, name := range catalog.SideTables(db.Dialect) {
		table, exists, err := catalog.LocateTable(ctx, db.DB, db.Dialect, name)
		if err != nil {
			return nil, err
		}
		if exists {
			grants = append(grants, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+table+" TO <role>;")
		}
	}

	return grants, nil
}
