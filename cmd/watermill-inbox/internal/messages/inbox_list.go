package messages

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func inboxListCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List dead messages, or with --state those that are tried again", Args: cli.NoArgs,
		Long: `List dead messages, without their payloads. With --state waiting it lists those that have failed and have their next try at a
set time, and with --state failing all that have failed and may still be handled, the latest first.`,
	}
	filter := addInboxFilterFlags(cmd)
	var state string
	var after int64
	var limit int
	cmd.Flags().StringVar(&state, "state", "dead", "dead, waiting or failing")
	addPagingFlags(cmd, &after, &limit)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list := listDead
		switch state {
		case "dead":
		case "waiting":
			list = listWaiting
		case "failing":
			if after != 0 {
				return cli.Usagef("messages that fail have no number to go on after; use --limit and the filters")
			}
			list = listFailing
		default:
			return cli.Usagef("--state is %q; use dead, waiting or failing", output.Clean(state, 64))
		}
		if err := validateLimit(limit); err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			f := filter()
			f.After, f.Limit = after, limit
			return list(ctx, app, db, f)
		})
	}
	return cmd
}

func listDead(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) error {
	rows, err := db.Inbox.ListDead(ctx, f)
	if err != nil {
		return err
	}
	list := make([]deadJSON, len(rows))
	for i, row := range rows {
		list[i] = newDeadJSON(row, false, false)
	}
	err = app.Print(map[string]any{"messages": list}, func(w io.Writer) {
		output.Row(w, "NUMBER", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "DIED", "LAST ERROR")
		for i, row := range rows {
			output.Row(w, row.Seq, row.Consumer, list[i].Topic, list[i].MessageID, row.Attempts, output.Time(row.DiedAt), output.Truncate(row.LastError))
		}
	})
	if len(rows) == f.Limit {
		app.Notef("There may be more: go on with --after %d", rows[len(rows)-1].Seq)
	}
	if err != nil || len(rows) > 0 || f.After != 0 {
		return err
	}
	f.Limit = 1
	waiting, err := db.Inbox.ListWaiting(ctx, f)
	if len(waiting) > 0 {
		app.Notef("None is dead, but some wait for their next try: see --state waiting")
	}
	return err
}

func listWaiting(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) error {
	rows, err := db.Inbox.ListWaiting(ctx, f)
	if err != nil {
		return err
	}
	list := make([]waitingJSON, len(rows))
	for i, row := range rows {
		list[i] = newWaitingJSON(row, false, false)
	}
	err = app.Print(map[string]any{"messages": list}, func(w io.Writer) {
		output.Row(w, "NUMBER", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "NEXT TRY", "LAST ERROR")
		for i, row := range rows {
			output.Row(w, row.Seq, row.Consumer, list[i].Topic, list[i].MessageID, row.Attempts, output.Time(row.Envelope.DueAt), output.Truncate(row.LastError))
		}
	})
	if len(rows) == f.Limit {
		app.Notef("There may be more: go on with --after %d", rows[len(rows)-1].Seq)
	}
	return err
}

func listFailing(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) error {
	rows, err := db.Inbox.Failing(ctx, f)
	if err != nil {
		return err
	}
	list := make([]failingJSON, len(rows))
	for i, row := range rows {
		list[i] = newFailingJSON(row)
	}
	return app.Print(map[string]any{"messages": list}, func(w io.Writer) {
		output.Row(w, "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "FAILED LAST", "LAST ERROR")
		for _, row := range rows {
			output.Row(w, row.Consumer, row.Topic, row.MessageID, row.Attempts, output.Time(row.LastFailedAt), output.Truncate(row.LastError))
		}
	})
}
