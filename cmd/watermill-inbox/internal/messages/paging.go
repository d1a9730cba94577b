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

func validateLimit(limit int) error {
	if limit < 1 || limit > outboxstore.MaxPage {
		return cli.Usagef("--limit must be between 1 and %d, got %d", outboxstore.MaxPage, limit)
	}
	return nil
}

func noteNextPage(app *cli.App, last int64) {
	app.Notef("There may be more messages. To see the next page, add --after %d", last)
}
