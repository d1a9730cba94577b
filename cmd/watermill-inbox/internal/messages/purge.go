package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purgeJSON is the output of purge.
type purgeJSON struct {
	Deleted int64 `json:"deleted"`
}

// purgeKind is a category of rows to purge, such as dead messages, with its minimum-age flag.
type purgeKind struct {
	flag, noun string      // the flag's name, and the words for these rows in the help and the prompt
	warning    string      // consequence of deleting these rows, as a sentence without a period
	age        *config.Age // the flag's value, which purgeCommand allocates; zero retains the rows

	// checkAge warns before the prompt if the database speaks against the age. It may be nil.
	checkAge func(ctx context.Context, app *cli.App, db *database.DB, age time.Duration)
}

func inboxPurgeCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete old processed and dead messages", Args: cli.NoArgs}
	processed := &purgeKind{
		flag:     "processed",
		noun:     "deduplication records of processed messages",
		warning:  "If a message is redelivered after its deduplication record is deleted, it is handled again",
		checkAge: warnOfLongerRetention,
	}
	stored := &purgeKind{flag: "stored", noun: "stored copies of processed messages"}
	dead := &purgeKind{flag: "dead", noun: "dead messages and failure records"}
	kinds := []*purgeKind{processed, stored, dead}

	return purgeCommand(app, cmd, kinds, func(ctx context.Context, db *database.DB) (int64, error) {
		retention := inboxstore.Retention{
			Processed: time.Duration(*processed.age),
			Stored:    time.Duration(*stored.age),
			Dead:      time.Duration(*dead.age),
		}
		return db.Inbox.Purge(ctx, retention, database.PurgeChunk)
	})
}

// warnOfLongerRetention warns if a router has registered that it needs its deduplication records for longer than age.
// Unlike a router's purge, the command applies the operator's age to every consumer.
func warnOfLongerRetention(ctx context.Context, app *cli.App, db *database.DB, age time.Duration) {
	longest, err := registry.NewTable(db.Inbox.UnitOfWork()).Longest(ctx)
	if err != nil {
		app.Notef("WARNING: could not check the retention of the registered consumers: %v", err)
		return
	}

	if longest.Outlasts(age) {
		app.Notef("WARNING: consumer %q has a longer Retention.Processed than --processed. Its records are deleted too.", longest.Consumer)
	}
}

func outboxPurgeCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete old published and dead messages", Args: cli.NoArgs}
	forwarded := &purgeKind{
		flag:    "forwarded",
		noun:    "published messages",
		warning: "If a published message is deleted and then added to the outbox again, it is published again",
	}
	dead := &purgeKind{flag: "dead", noun: "dead messages"}
	kinds := []*purgeKind{forwarded, dead}

	return purgeCommand(app, cmd, kinds, func(ctx context.Context, db *database.DB) (int64, error) {
		return db.Outbox.Purge(ctx, outboxstore.PurgePolicy{
			Forwarded: time.Duration(*forwarded.age),
			Dead:      time.Duration(*dead.age),
			Chunk:     database.PurgeChunk,
		})
	})
}

// purgeCommand completes cmd with its help, its RunE and a flag for each kind, which sets that kind's age. purgeChunk
// deletes up to database.PurgeChunk rows of each kind, and returns the number of deleted rows.
func purgeCommand(
	app *cli.App,
	cmd *cobra.Command,
	kinds []*purgeKind,
	purgeChunk func(context.Context, *database.DB) (int64, error),
) *cobra.Command {
	cmd.Long = cmd.Short + ". Specify at least one age."
	for _, kind := range kinds {
		if kind.warning != "" {
			cmd.Long += "\n\n" + kind.warning + "."
		}

		const noDefault = 0
		kind.age = config.AgeFlag(cmd.Flags(), kind.flag, noDefault, "delete "+kind.noun+" older than this, such as 7d")
		cli.MarkFilters(cmd.Flags(), kind.flag)
	}

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var descriptions []string
		var warnings strings.Builder
		for _, kind := range kinds {
			if *kind.age > 0 {
				descriptions = append(descriptions, fmt.Sprintf("%s older than %s", kind.noun, kind.age))
				if kind.warning != "" {
					warnings.WriteString(".\n" + kind.warning)
				}
			}
		}

		if len(descriptions) == 0 {
			return cli.Usagef("specify at least one age, such as --%s 7d", kinds[0].flag)
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			for _, kind := range kinds {
				if *kind.age > 0 && kind.checkAge != nil {
					kind.checkAge(ctx, app, db, time.Duration(*kind.age))
				}
			}

			// Confirm adds the final period, so each warning starts with the period of the preceding sentence.
			if err := app.Confirm(ctx, "delete %s%s", strings.Join(descriptions, ", and "), warnings.String()); err != nil {
				return err
			}

			// A pacer depends only on the dialect, so the inbox's unit of work also serves the outbox's purge.
			pacer := purge.NewPacer(db.Inbox.UnitOfWork())
			return purgeAll(ctx, app, cmd, pacer, func() (int64, error) { return purgeChunk(ctx, db) })
		})
	}

	return app.WithYesFlag(cmd)
}

// purgeAll calls purgeChunk until it deletes fewer than database.PurgeChunk rows, prints the total, and writes an audit
// line. It does not wait for a call that deletes nothing: on a busy database, more rows reach their age during every
// call, so the command would never end.
//
// SQLite has a single write lock, which the service needs too. There, pacer sleeps after each chunk for as long as the
// chunk took.
func purgeAll(
	ctx context.Context, app *cli.App, cmd *cobra.Command, pacer *purge.Pacer, purgeChunk func() (int64, error),
) error {
	var total int64
	defer func() { app.AuditCommand(cmd, int(total)) }() // also after an error

	progress := app.NewProgress("deleted")
	for more := true; more; {
		var err error
		more = pacer.Do(ctx, func() bool {
			var n int64
			n, err = purgeChunk()
			total += n
			if err != nil {
				return false
			}
			if n < database.PurgeChunk {
				return false
			}

			progress.Report(total, unknownTotal)
			return true
		})

		if err := errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("purge stopped after deleting %s: %w", pluralize(int(total), "rows"), err)
		}
	}

	return app.Print(purgeJSON{Deleted: total}, func(w io.Writer) {
		render.Row(w, pluralize(int(total), "rows")+" deleted")
	})
}
