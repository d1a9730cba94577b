package messages

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
)

func outboxShowCommand(app *cli.App) *cobra.Command {
	var payload bool
	cmd := &cobra.Command{Use: "show NUMBER", Short: "Show one message", Args: exactlyOneArg}
	cmd.Flags().BoolVar(&payload, "payload", false, "show its payload, too")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			row, err := db.Outbox.Read(ctx, seqs[0])
			if err != nil {
				return fmt.Errorf("number %d: %w", seqs[0], err)
			}
			j := newOutboxJSON(row, true, payload)
			return app.Print(j, func(w io.Writer) {
				output.Field(w, "number", j.Seq)
				output.Field(w, "state", j.State)
				j.write(w)
				output.Field(w, "due at", output.Time(row.Envelope.DueAt))
				output.Field(w, "claims", j.Attempt)
				output.Field(w, "rejections", j.Rejections)
				output.Field(w, "owner", j.Owner)
				output.Field(w, "lease until", output.Time(row.LeaseUntil))
				output.Field(w, "finished at", output.Time(row.FinishedAt))
				output.Field(w, "edited by", j.By)
				output.Field(w, "last error", j.LastError)
				output.Field(w, "cannot be decoded", j.Fault)
				j.writePayload(w)
			})
		})
	}
	return cmd
}

// exactlyOneArg requires one argument. The error omits the arguments, which may be secrets.
func exactlyOneArg(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("%s takes the number of one row", cmd.CommandPath())
	}
	return nil
}
