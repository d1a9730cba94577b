package messages

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func outboxListCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List messages in any state, without their payloads", Args: cli.NoArgs}
	filter := addOutboxFilterFlags(cmd)
	var state string
	var after int64
	var limit int
	cmd.Flags().StringVar(&state, "state", "", "only messages in this state: pending, leased, forwarded, dead or edited")
	addPagingFlags(cmd, &after, &limit)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch outboxstore.State(state) {
		case "", outboxstore.Pending, outboxstore.Leased, outboxstore.Forwarded, outboxstore.Dead, outboxstore.Edited:
		default:
			return cli.Usagef("--state is %q; use pending, leased, forwarded, dead or edited", output.Clean(state, 64))
		}
		if err := validateLimit(limit); err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			f := filter()
			f.State, f.After, f.Limit = outboxstore.State(state), after, limit
			rows, err := db.Outbox.List(ctx, f)
			if err != nil {
				return err
			}
			list := make([]outboxJSON, len(rows))
			for i, row := range rows {
				list[i] = newOutboxJSON(row, false, false)
			}
			if err := app.Print(map[string]any{"messages": list}, func(w io.Writer) { writeOutbox(w, rows) }); err != nil {
				return err
			}
			if len(rows) == limit {
				app.Notef("There may be more: go on with --after %d", rows[len(rows)-1].Seq)
			}
			return nil
		})
	}
	return cmd
}

// addPagingFlags defines --after and --limit.
func addPagingFlags(cmd *cobra.Command, after *int64, limit *int) {
	cmd.Flags().Int64Var(after, "after", 0, "only messages with a greater number: the last one of the page before")
	cmd.Flags().IntVar(limit, "limit", 100, "messages to list, 1 to 1000")
}

func validateLimit(limit int) error {
	if limit < 1 || limit > outboxstore.MaxPage {
		return cli.Usagef("--limit: %d is out of bounds; use 1 to %d", limit, outboxstore.MaxPage)
	}
	return nil
}

func writeOutbox(w io.Writer, rows []outboxstore.Row) {
	output.Row(w, "NUMBER", "STATE", "TOPIC", "MESSAGE ID", "REJECTIONS", "SINCE", "LAST ERROR")
	for _, row := range rows {
		since := row.FinishedAt
		if since.Equal(time.Time{}) {
			since = row.Envelope.DueAt
		}
		m := newOutboxJSON(row, false, false)
		failure := row.LastError
		if m.Fault != "" {
			failure = m.Fault
		}
		if row.State == outboxstore.Edited {
			failure = fmt.Sprintf("edited by %s; before: %s", row.By, failure)
		}
		output.Row(w, row.Seq, row.State, m.Topic, m.MessageID, row.Rejections, output.Time(since), output.Truncate(failure))
	}
}
