package messages

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
)

// forgetJSON is the output of forget.
type forgetJSON struct {
	Consumer  string `json:"consumer"`
	Forgotten int64  `json:"forgotten"`
	// Unknown reports that the database had no message of the consumer.
	Unknown     bool     `json:"unknown,omitempty"`
	Suggestions []string `json:"suggestions,omitempty"`
}

func inboxForgetCommand(app *cli.App) *cobra.Command {
	return app.WithYesFlag(&cobra.Command{
		Use: "forget CONSUMER", Short: "Let a consumer handle its processed messages again", Args: inboxBox.oneName,
		Long: `Delete the deduplication records and stored copies of a consumer's processed messages, to rebuild a
projection. The consumer's name includes its service prefix, as in shop/timeline. Pause or stop the
consumer, run this command, empty the projection, and then rewind the broker.

Canceled and erased messages are still skipped. Pending, retrying and dead messages stay stored.

The command fails while the consumer is live and not paused. It waits for a new pause to take effect,
and up to a minute for running handlers. After an error, run it again before you rewind the broker.

If the database has no message for the name, the command warns, suggests similar names, and exits
with code 0.`,
		Example: cli.Examples("inbox forget shop/timeline", "Forget the processed messages of a paused or stopped consumer"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error { return forget(ctx, app, db, args[0]) })
		},
	})
}

func forget(ctx context.Context, app *cli.App, db *database.DB, consumer string) (err error) {
	if _, err := db.Inbox.Pauses(ctx); err != nil { // report a missing migration before the prompt
		return err
	}
	result := forgetJSON{Consumer: consumer}
	result.Unknown, result.Suggestions = warnAboutForgottenName(ctx, app, db, consumer)
	err = app.Confirm(ctx, "permanently delete the deduplication records and stored copies of all processed messages of consumer %q.\n"+
		"If one of them is redelivered, its handler repeats its writes, calls and outgoing messages", consumer)
	if err != nil {
		return err
	}
	progress := app.NewProgress("forgotten")
	result.Forgotten, err = db.Inbox.ForgetProcessed(ctx, consumer, func(n int64) { progress.Report(n, 0) })
	app.Audit("inbox forget", consumer, int(result.Forgotten)) // also after an error
	count := pluralize(int(result.Forgotten), "messages")
	if err != nil {
		return fmt.Errorf("%s forgotten; resolve this before the rebuild: %w", count, err)
	}
	return app.Print(result, func(w io.Writer) { output.Row(w, fmt.Sprintf("%s of consumer %q forgotten", count, consumer)) })
}

// warnAboutForgottenName warns if the name may be wrong, and returns similar names. It cannot reject an
// unknown name, because a consumer that was just forgotten has no rows either.
func warnAboutForgottenName(ctx context.Context, app *cli.App, db *database.DB, consumer string) (unknown bool, suggestions []string) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	names, err := db.Consumers(ctx, consumer)
	if err != nil {
		app.Notef("WARNING: could not check whether consumer %q exists: %v", consumer, err)
		return false, nil
	}
	if !slices.Contains(names, consumer) {
		app.Notef("WARNING: the database has no messages of consumer %q. If the name is wrong, the rebuild will skip its messages.", consumer)
		return true, suggestNames(app, consumer, names)
	}
	suggestions = slices.DeleteFunc(similarNames(consumer, names), func(name string) bool { return !strings.HasSuffix(name, "/"+consumer) })
	if len(suggestions) > 0 {
		app.Notef("WARNING: this does not delete the records of %s. If Config.Service is set, forget that name too.", strings.Join(convert(suggestions, strconv.Quote), " or "))
	}
	return false, suggestions
}
