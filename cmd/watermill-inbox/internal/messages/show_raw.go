package messages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// payloadReader returns the payload of message number seq.
type payloadReader func(ctx context.Context, app *cli.App, db *database.DB, seq int64) ([]byte, error)

// withRawFlags adds --raw and --output to a show command, and returns cmd. With either flag, the
// command writes only the payload.
//
// It wraps cmd.RunE, which must already be set, and replaces cmd.Example. box is "inbox" or "outbox".
func withRawFlags(app *cli.App, cmd *cobra.Command, box string, read payloadReader) *cobra.Command {
	var raw bool
	var file string
	cmd.Flags().BoolVar(&raw, "raw", false, "write only the payload, byte for byte, to standard output")
	cmd.Flags().StringVar(&file, "output", "",
		"write only the payload, byte for byte, to this file; use it in PowerShell, where > can re-encode --raw")

	cmd.Example = cli.Examples(
		box+" show 17 --payload", "Show a message with its payload",
		box+" show 17 --output fixed.json", "Save the payload, to correct it and pass it to \""+box+" edit\"",
	)

	showDetails := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case file == "" && cmd.Flags().Changed("output"):
			return cli.Usagef("--output is empty; specify a file")
		case file == "" && !raw:
			return showDetails(cmd, args)
		case app.JSON:
			return cli.Usagef("--json cannot be combined with --raw or --output; to include the payload in the JSON, use --payload")
		}

		seqs, err := parseSeqs(args) // a show command takes exactly one number
		if err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			payload, err := read(ctx, app, db, seqs[0])
			if err != nil {
				return err
			}
			return writeRaw(app, payload, file)
		})
	}

	return cmd
}

// writeRaw writes payload to file, which it creates or overwrites, or to standard output if file is "" or "-". A
// payload is untrusted, and its control characters could act as commands to a terminal, so writeRaw rejects such a
// payload if standard output is a terminal.
func writeRaw(app *cli.App, payload []byte, file string) error {
	if file != "" && file != "-" {
		if err := os.WriteFile(file, payload, 0o600); err != nil { // payloads may hold secrets
			return fmt.Errorf("cannot write --output: %w", err)
		}
		app.Notef("Wrote %s to %s.", pluralize(len(payload), "bytes"), file)
		return nil
	}

	if app.StdoutIsTerminal && !safeForTerminal(string(payload)) {
		return cli.Usagef("the payload contains binary data or control characters, and standard output is a terminal; use --output FILE")
	}

	_, err := app.Stdout.Write(payload)
	return err
}

// safeForTerminal reports whether text is UTF-8 without controls other than tabs and line endings. A carriage return
// is allowed only before a newline, because alone it lets later text overwrite the line. Bidirectional controls count
// too, because they reorder the displayed text.
func safeForTerminal(text string) bool {
	if !utf8.ValidString(text) {
		return false
	}

	isUnsafe := func(r rune) bool {
		isControl := unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
		return isControl && r != '\n' && r != '\t'
	}
	return !strings.ContainsFunc(strings.ReplaceAll(text, "\r\n", "\n"), isUnsafe)
}

// readInboxPayload is the payloadReader of the inbox. The store has a method for each of three kinds of rows: dead,
// waiting, and the original version of an edited message. Each returns ErrNoRow for the other kinds, so
// readInboxPayload tries them in turn. For any other row, it prints an explanation and fails the command.
func readInboxPayload(ctx context.Context, app *cli.App, db *database.DB, seq int64) ([]byte, error) {
	dead, err := db.Inbox.ReadDead(ctx, seq)
	if err == nil {
		return dead.Envelope.Message.Payload, nil
	}
	if !errors.Is(err, inboxstore.ErrNoRow) {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}

	waiting, err := db.Inbox.ReadWaiting(ctx, seq)
	if err == nil {
		return waiting.Envelope.Message.Payload, nil
	}
	if !errors.Is(err, inboxstore.ErrNoRow) {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}

	// Read the state before calling ReadEdited, so that a missing or erased message gets an explanation.
	status, err := readInboxStatus(ctx, db, seq)
	if err != nil {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}
	if status.state == "" { // no row has this number
		return nil, reportNotFound(app, seq)
	}
	if status.state != stateEdited || status.erased {
		return nil, reportCannotShow(app, status)
	}

	original, err := db.Inbox.ReadEdited(ctx, seq)
	if err != nil {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}

	return original.Envelope.Message.Payload, nil
}

// readOutboxPayload is the payloadReader of the outbox, whose store reads a row in any state. For a missing or erased
// message, it prints an explanation and fails the command.
func readOutboxPayload(ctx context.Context, app *cli.App, db *database.DB, seq int64) ([]byte, error) {
	row, err := db.Outbox.Read(ctx, seq)
	if errors.Is(err, outboxstore.ErrNoRow) {
		return nil, reportNotFound(app, seq)
	}
	if err != nil {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}

	if row.Erased {
		withStatus, err := withOutboxStatus(ctx, db, row)
		if err != nil {
			return nil, err
		}
		return nil, reportCannotShow(app, withStatus[0].status)
	}

	return row.Envelope.Message.Payload, nil
}

const rawHelp = `

--output overwrites an existing file. On Unix, only you can read a new file. --raw adds no final
newline, and does not write binary data or control characters to a terminal. For an erased message,
both write nothing and exit with code 1.`
