package messages

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func outboxShowCommand(app *cli.App) *cobra.Command {
	var payload bool
	cmd := &cobra.Command{Use: "show NUMBER", Short: "Show the details of an outbox message", Args: requireOneNumber}
	cmd.Long = cmd.Short + "." + rawHelp
	cmd.Flags().BoolVar(&payload, "payload", false, "include the payload")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			row, err := db.Outbox.Read(ctx, seqs[0])
			if errors.Is(err, outboxstore.ErrNoRow) {
				return reportNotFound(app, seqs[0])
			}
			if err != nil {
				return fmt.Errorf("read message %d: %w", seqs[0], err)
			}

			// The text output shows states such as blocked or paused, which the row alone does not reveal.
			status, err := outboxBox.open(db).Status(ctx, row.Seq)
			if err != nil {
				return fmt.Errorf("read message %d: %w", seqs[0], err)
			}

			j := newOutboxJSON(row, messageParts{metadata: true, payload: payload})

			// A row in the state Edited is the saved original version of an edited message. Attempts are looked up
			// by topic and ID, which both versions share, and they belong to the new version.
			if row.State != outboxstore.Edited {
				j.AttemptErrors, err = readAttempts(ctx, app, db.Outbox, j.Topic, j.MessageID)
				if err != nil {
					return err
				}
			}

			return app.Print(j, func(w io.Writer) {
				render.Field(w, "number", j.Seq)
				render.Field(w, "state", status.StateName())
				j.write(w)

				if row.State != outboxstore.Edited { // the due time of an original is the time of the edit
					render.Field(w, "due at", render.Time(row.Envelope.DueAt))
				}

				render.Field(w, "claims", j.Attempt)
				render.Field(w, "rejections", j.Rejections)
				render.Field(w, "leased by", j.Owner)

				// For a pending row, outboxTimestamp returns the due time, which is printed above.
				if row.State != outboxstore.Pending {
					label, at := outboxTimestamp(row)
					render.Field(w, label, render.Time(at))
				}

				render.Field(w, "edited by", j.By)
				j.AttemptErrors.write(w)
				render.Multiline(w, "last error", j.LastError)
				render.Multiline(w, "decoding error", j.Fault)
				j.writePayload(w)
			})
		})
	}

	return withRawFlags(app, cmd, outboxBox)
}

// reportNotFound reports that no row has the number seq, and fails the command. The hint follows because a replay or
// requeue may have renumbered the message.
func reportNotFound(app *cli.App, seq int64) error {
	app.Notef("Message %d was not found.", seq)
	app.Notef("%s", renumberedHint)
	return cli.ErrReported
}
