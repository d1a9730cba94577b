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
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// withRawFlags adds --raw and --output to a show command, and returns cmd. With either flag, the
// command writes only the payload.
//
// It wraps cmd.RunE, which must already be set, and replaces cmd.Example.
func withRawFlags(app *cli.App, cmd *cobra.Command, b messageBox) *cobra.Command {
	var raw bool
	var file string
	cmd.Flags().BoolVar(&raw, "raw", false, "write only the payload, byte for byte, to standard output")
	cmd.Flags().StringVar(&file, "output", "",
		"write only the payload, byte for byte, to this file; use it in PowerShell, where > can re-encode --raw")

	cmd.Example = cli.Examples(
		b.name+" show 17 --payload", "Show a message with its payload",
		b.name+" show 17 --output fixed.json", "Save the payload, to correct it and pass it to \""+b.name+" edit\"",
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
			payload, err := readStoredPayload(ctx, app, b.open(db), seqs[0])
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

// readStoredPayload returns the payload of message number seq, in any state. If there is no such message, or its data is
// gone, it prints an explanation and fails the command.
func readStoredPayload(ctx context.Context, app *cli.App, box *operator.Box, seq int64) ([]byte, error) {
	const withPayload = true
	m, err := box.Read(ctx, seq, withPayload)
	if errors.Is(err, operator.ErrNotFound) {
		return nil, reportNotFound(app, seq)
	}
	if err != nil {
		return nil, fmt.Errorf("read message %d: %w", seq, err)
	}

	state := m.StateName()
	if state == stateEdited {
		state = "the original version of an edited message"
	}

	switch {
	case m.Erased:
		app.Notef("Message %d is %s, and its data was erased.", seq, state)
		return nil, cli.ErrReported
	case m.IsPurged():
		app.Notef("Message %d is %s, and its data was purged.", seq, state)
		return nil, cli.ErrReported
	}

	return m.Payload, nil
}

const rawHelp = `

--output overwrites an existing file. On Unix, only you can read a new file. --raw adds no final
newline, and does not write binary data or control characters to a terminal. If the message's data was
erased or purged, both write nothing and exit with code 1.`
