package messages

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func inboxShowCommand(app *cli.App) *cobra.Command {
	var payload bool
	cmd := &cobra.Command{Use: "show NUMBER", Short: "Show a message that is dead or waits, or as it was before it was edited", Args: exactlyOneArg}
	cmd.Flags().BoolVar(&payload, "payload", false, "show its payload, too")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			row, err := db.Inbox.ReadDead(ctx, seqs[0])
			if errors.Is(err, inboxstore.ErrNoRow) {
				if waiting, err := db.Inbox.ReadWaiting(ctx, seqs[0]); err == nil {
					return showWaiting(app, newWaitingJSON(waiting, true, payload), waiting)
				}
				if original, err := db.Inbox.ReadEdited(ctx, seqs[0]); err == nil {
					return showEdited(app, newEditedJSON(original, payload))
				}
			}
			if err != nil {
				return fmt.Errorf("number %d: %w", seqs[0], err)
			}
			j := newDeadJSON(row, true, payload)
			return app.Print(j, func(w io.Writer) {
				output.Field(w, "number", j.Seq)
				output.Field(w, "state", j.State)
				output.Field(w, "consumer", j.Consumer)
				j.write(w)
				output.Field(w, "attempts", j.Attempts)
				output.Field(w, "died at", output.Time(row.DiedAt))
				output.Field(w, "last error", j.LastError)
				j.writePayload(w)
			})
		})
	}
	return cmd
}

func showWaiting(app *cli.App, j waitingJSON, row inboxstore.WaitingRow) error {
	return app.Print(j, func(w io.Writer) {
		output.Field(w, "number", j.Seq)
		output.Field(w, "state", j.State)
		output.Field(w, "consumer", j.Consumer)
		j.write(w)
		output.Field(w, "attempts", j.Attempts)
		output.Field(w, "next try at", output.Time(row.Envelope.DueAt))
		output.Field(w, "last error", j.LastError)
		j.writePayload(w)
	})
}

func showEdited(app *cli.App, j editedJSON) error {
	return app.Print(j, func(w io.Writer) {
		output.Field(w, "number", j.Seq)
		output.Field(w, "state", j.State)
		output.Field(w, "consumer", j.Consumer)
		j.write(w)
		output.Field(w, "attempts", j.Attempts)
		output.Field(w, "edited at", output.Time(*j.EditedAt))
		output.Field(w, "edited by", j.By)
		output.Field(w, "last error", j.LastError)
		j.writePayload(w)
	})
}
