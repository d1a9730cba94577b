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
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

func inboxShowCommand(app *cli.App) *cobra.Command {
	var payload bool

	cmd := &cobra.Command{
		Use:   "show NUMBER",
		Short: "Show the details of a dead or retrying message",
		Args:  requireOneNumber,
		Long: `Show the details of an inbox message, such as its last error. To get the NUMBER of a dead or
retrying message, run "inbox list".

This command can also show the original version of an edited message. The original has its own
number. To get that number, run "find ID".

It cannot show processed or canceled messages, or messages that were stored with Accept and have
never failed. Use the console for those.` + rawHelp,
	}

	cmd.Flags().BoolVar(&payload, "payload", false, "include the payload")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			// The store cannot read a message without knowing its state. ReadDead returns ErrNoRow both for a missing
			// row and for a row that is not dead, and showNotDead tells them apart.
			row, err := db.Inbox.ReadDead(ctx, seqs[0])
			if errors.Is(err, inboxstore.ErrNoRow) {
				return showNotDead(ctx, app, db, seqs[0], payload)
			}
			if err != nil {
				return fmt.Errorf("read message %d: %w", seqs[0], err)
			}

			j := newDeadJSON(row, messageParts{metadata: true, payload: payload})
			j.AttemptErrors, err = readAttempts(ctx, app, db.Inbox, j.Consumer, j.MessageID)
			if err != nil {
				return err
			}

			return app.Print(j, func(w io.Writer) {
				output.Field(w, "number", j.Seq)
				output.Field(w, "state", j.State)
				output.Field(w, "consumer", j.Consumer)
				j.write(w)
				output.Field(w, "attempts", j.Attempts)
				output.Field(w, "died at", output.Time(row.DiedAt))
				j.AttemptErrors.write(w)
				output.Multiline(w, "last error", msgstate.DisplayError(j.LastError))
				j.writePayload(w)
			})
		})
	}

	return withRawFlags(app, cmd, "inbox", readInboxPayload)
}

// showNotDead shows an inbox message that is waiting, or the original version of an edited one. The store cannot read
// messages in other states, so for those showNotDead prints only the state and fails the command. payload is the value
// of --payload.
func showNotDead(ctx context.Context, app *cli.App, db *database.DB, seq int64, payload bool) error {
	status, err := readInboxStatus(ctx, db, seq)
	if err != nil {
		return fmt.Errorf("read message %d: %w", seq, err)
	}
	if status.state == "" { // no row has this number
		return reportNotFound(app, seq)
	}

	// Try ReadWaiting, and then ReadEdited. An error other than ErrNoRow is returned only if status says that the
	// method should have found the row; isWaiting says that for ReadWaiting. Otherwise reportCannotShow's explanation
	// of the state applies.
	waiting, err := db.Inbox.ReadWaiting(ctx, seq)
	if err == nil {
		j := newWaitingJSON(waiting, messageParts{metadata: true, payload: payload})
		j.AttemptErrors, err = readAttempts(ctx, app, db.Inbox, j.Consumer, j.MessageID)
		if err != nil {
			return err
		}

		return showWaiting(app, j, waiting, status.state)
	}
	if status.isWaiting && !errors.Is(err, inboxstore.ErrNoRow) {
		return fmt.Errorf("read message %d: %w", seq, err)
	}

	original, err := db.Inbox.ReadEdited(ctx, seq)
	if err == nil {
		j := newEditedJSON(original, payload)
		j.Erased = status.erased
		return showEdited(app, j)
	}

	hasOriginal := status.state == stateEdited && !status.erased
	if hasOriginal && !errors.Is(err, inboxstore.ErrNoRow) {
		return fmt.Errorf("read message %d: %w", seq, err)
	}

	return reportCannotShow(app, status)
}

// reportCannotShow reports that the store cannot read a message in its state, and fails the command.
func reportCannotShow(app *cli.App, status rowStatus) error {
	if status.erased {
		state := status.state
		if state == stateEdited {
			state = "the original version of an edited message"
		}
		app.Notef("Message %d is %s, and its data was erased.", status.seq, state)
		return cli.ErrReported
	}

	app.Notef(`Message %d is %s, so this command cannot show its details. Use "watermill-inbox console" instead.`,
		status.seq, status.state)
	return cli.ErrReported
}

// showWaiting prints a waiting message. j is the JSON form of row. The text shows state, such as "retrying" or
// "blocked", because j.State is "waiting" for all of these.
func showWaiting(app *cli.App, j waitingJSON, row inboxstore.WaitingRow, state string) error {
	return app.Print(j, func(w io.Writer) {
		output.Field(w, "number", j.Seq)
		output.Field(w, "state", state)
		output.Field(w, "consumer", j.Consumer)
		j.write(w)
		output.Field(w, "attempts", j.Attempts)
		output.Field(w, "due at", output.Time(row.Envelope.DueAt))
		j.AttemptErrors.write(w)
		output.Multiline(w, "last error", withoutPlaceholder(j.LastError))
		j.writePayload(w)
	})
}

// showEdited prints the original version of an edited message.
func showEdited(app *cli.App, j editedJSON) error {
	return app.Print(j, func(w io.Writer) {
		output.Field(w, "number", j.Seq)
		output.Field(w, "state", j.State)
		output.Field(w, "consumer", j.Consumer)
		j.write(w)
		output.Field(w, "attempts", j.Attempts)
		output.Field(w, "edited at", output.Time(*j.EditedAt))
		output.Field(w, "edited by", j.By)
		output.Multiline(w, "last error", msgstate.DisplayError(j.LastError))
		j.writePayload(w)
	})
}
