package messages

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// This file implements "inbox forget", which prepares a rebuild: the operator rewinds the broker, so that a consumer
// handles its messages again and recreates its data. The consumer would skip them as duplicates, so the command
// deletes its deduplication records. Dead and unfinished messages stay stored; warnAboutRebuildObstacles explains their
// effect.

// forgetJSON is the output of forget.
type forgetJSON struct {
	Consumer  string `json:"consumer"`
	Forgotten int64  `json:"forgotten"`
	// Unknown reports that the database had no message of the consumer.
	Unknown     bool     `json:"unknown,omitempty"`
	Suggestions []string `json:"suggestions,omitempty"`
	// Stored counts the remaining messages that can spoil the rebuild, as in stats.
	Stored *inboxStatsJSON `json:"stored,omitempty"`
}

func inboxForgetCommand(app *cli.App) *cobra.Command {
	return app.WithYesFlag(&cobra.Command{
		Use:   "forget CONSUMER",
		Short: "Let a consumer handle its processed messages again",
		Args:  inboxBox.requireOneName,
		Long: `Delete the deduplication records and stored copies of a consumer's processed messages, to rebuild a
projection. The consumer's name includes its service prefix, as in shop/timeline. Rebuild only a
consumer that publishes no messages and has no dead hook.

Stop the consumer, run this command, rewind the broker, empty the projection, and start the consumer.
Kafka rejects the rewind if the consumer is only paused.

Canceled and erased messages are still skipped. Dead and unfinished messages stay stored, and can
spoil the rebuild: it can skip a dead message, and the others can run out of order. Before it asks
for confirmation, the command counts these messages and says how to resolve them. With --yes, it
prints the same warnings and continues. A count of 10,000 or more is a lower bound.

The command fails while the consumer is live and not paused, or has a pause with an end. A stopped
consumer counts as live for up to 25 seconds. The command waits for a new pause to take effect, and
up to a minute for running handlers. After an error, run it again before you rewind the broker.

The command also deletes the consumer's registration, so the retention of a retired consumer no
longer delays the routers' purge.

If the database has no message for the name, the command warns, suggests similar names, and exits
with code 0.`,
		Example: cli.Examples("inbox forget shop/timeline", "Forget the processed messages of a stopped consumer"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				return forget(ctx, app, db, args[0])
			})
		},
	})
}

// forget warns about what can spoil a rebuild, asks for confirmation, deletes the deduplication records and stored
// copies of the consumer's processed messages, and writes the audit line.
func forget(ctx context.Context, app *cli.App, db *database.DB, consumer string) (err error) {
	// ForgetProcessed needs the table of pauses, because it rejects a consumer that is live and not paused. Read that
	// table now, so that a missing privilege is reported before the prompt.
	if _, err := db.Inbox.Pauses(ctx); err != nil {
		return err
	}

	result := forgetJSON{Consumer: consumer}
	result.Unknown, result.Suggestions = warnIfConsumerUnknown(ctx, app, db, consumer)

	// Stored counts the dead and unfinished messages, which the command does not delete.
	before, err := db.Inbox.Stored(ctx, consumer)
	if err != nil {
		return fmt.Errorf("count the stored messages; nothing was changed: %w", err)
	}

	warnAboutRebuildObstacles(app, consumer, before)
	app.Notef("Rebuild only a consumer that publishes no messages and has no OnDead hook: both can repeat or undo finished work.\n" +
		"Stop the consumer; on Kafka, a pause is not enough. After this command, rewind the broker before you empty the projection.")

	err = app.Confirm(ctx, "permanently delete the deduplication records and stored copies of all processed messages of consumer %q.\n"+
		"If one of them is redelivered, its handler repeats its writes, calls and outgoing messages",
		consumer)
	if err != nil {
		return err
	}

	progress := app.NewProgress("forgotten")
	result.Forgotten, err = db.Inbox.ForgetProcessed(ctx, consumer, func(n int64) { progress.Report(n, unknownTotal) })
	app.Audit("inbox forget", consumer, int(result.Forgotten)) // also after an error

	forgottenText := pluralize(int(result.Forgotten), "messages")
	if err != nil {
		return fmt.Errorf("%s forgotten; resolve this before the rebuild: %w", forgottenText, err)
	}

	// Count again, because a handler can fail and store a message while the prompt is open, or before a pause takes
	// effect. The warnings above would not have covered that message.
	after, err := db.Inbox.Stored(ctx, consumer)
	if err != nil {
		return fmt.Errorf("%s forgotten; run the command again to count the stored messages: %w", forgottenText, err)
	}

	if after != (inboxstore.Stored{}) {
		counts := newInboxStatsJSON(consumer, after)
		result.Stored = &counts

		if after != before {
			app.Notef("The counts of stored messages have changed.")
			warnAboutRebuildObstacles(app, consumer, after)
		}
	}

	return app.Print(result, func(w io.Writer) {
		render.Row(w, fmt.Sprintf("%s of consumer %q forgotten", forgottenText, consumer))
	})
}

// warnIfConsumerUnknown warns if the name may be wrong, and returns similar names. It cannot reject an
// unknown name, because a consumer that was just forgotten has no rows either.
func warnIfConsumerUnknown(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	consumer string,
) (unknown bool, suggestions []string) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()

	names, err := db.Consumers(ctx, consumer)
	if err != nil {
		app.Notef("WARNING: could not check whether consumer %q exists: %v", consumer, err)
		return false, nil
	}

	if !slices.Contains(names, consumer) {
		app.Notef("WARNING: the database has no messages of consumer %q. If the name is wrong, the rebuild will skip its messages.",
			consumer)
		return true, suggestNames(app, consumer, names)
	}

	// Setting Config.Service renames the consumer billing to shop/billing, and the rows of the former name remain.
	// The name can therefore exist although the service now records its messages under the longer one.
	suggestions = withServicePrefix(consumer, names)
	if len(suggestions) > 0 {
		app.Notef("WARNING: this does not delete the records of %s. If Config.Service is set, forget that name too.",
			quoteAlternatives(suggestions))
	}

	return false, suggestions
}
