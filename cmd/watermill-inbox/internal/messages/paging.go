package messages

import (
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// addPagingFlags defines --after and --limit.
func addPagingFlags(cmd *cobra.Command, after *int64, limit *int) {
	cmd.Flags().Int64Var(after, "after", 0, "start after this message number, for paging")
	cmd.Flags().IntVar(limit, "limit", 100, "maximum number of messages to list, 1 to 1000")
}

// validateLimit rejects a --limit outside the page sizes that the stores allow. The inbox has the same maximum as the
// outbox.
func validateLimit(limit int) error {
	if limit < 1 || limit > outboxstore.MaxPage {
		return cli.Usagef("--limit must be between 1 and %d, got %d", outboxstore.MaxPage, limit)
	}
	return nil
}

// noteNextPage tells the user how to continue after last, the number of the last listed message. Lists call it for
// every full page, without checking that another message exists.
func noteNextPage(app *cli.App, last int64) {
	app.Notef("There may be more messages. To see the next page, add --after %d", last)
}
