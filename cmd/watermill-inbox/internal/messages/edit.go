package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// editor reads and edits dead messages of the inbox or the outbox.
type editor struct {
	read func(ctx context.Context, seq int64) (*message.Message, error)
	edit func(ctx context.Context, seq int64, edit inbox.Edit) (outboxstore.Changed, error)
}

func inboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "Replay one dead message with another payload or metadata", func(db *database.DB) editor {
		return editor{edit: db.Inbox.EditDead, read: func(ctx context.Context, seq int64) (*message.Message, error) {
			row, err := db.Inbox.ReadDead(ctx, seq)
			return row.Envelope.Message, err
		}}
	})
}

func outboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "Requeue one dead message with another payload or metadata", func(db *database.DB) editor {
		return editor{edit: db.Outbox.Edit, read: func(ctx context.Context, seq int64) (*message.Message, error) {
			row, err := db.Outbox.Read(ctx, seq)
			return row.Envelope.Message, err
		}}
	})
}

func editCommand(app *cli.App, short string, newEditor func(*database.DB) editor) *cobra.Command {
	var file, by string
	var set, without []string
	cmd := &cobra.Command{
		Use: "edit NUMBER", Short: short, Args: exactlyOneArg,
		Long: short + ". Its id stays. The message as it was is kept for 30 days:\n" +
			"watermill-inbox find names its number, and show shows it.",
	}
	flags := cmd.Flags()
	flags.StringVar(&file, "payload", "", "file that holds the payload; - reads standard input")
	flags.StringArrayVar(&set, "metadata", nil, "metadata to add or to change, as key=value; may be repeated")
	flags.StringArrayVar(&without, "without", nil, "key of metadata to take out; may be repeated")
	flags.StringVar(&by, "by", "", "who does it (default: the user of this shell)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}
		edit := inbox.Edit{By: cmp.Or(by, app.User())}
		switch {
		case file == "" && len(set) == 0 && len(without) == 0:
			return cli.Usagef("say what to change: --payload, --metadata or --without; to let the message go again as it is, use \"inbox replay\" or \"outbox requeue\"")
		case slices.ContainsFunc(set, func(entry string) bool { return !strings.Contains(entry, "=") }):
			return cli.Usagef("--metadata takes key=value")
		case edit.By == "":
			return cli.Usagef("the name of who edits the message is missing; set --by")
		case file != "":
			if edit.Payload, err = readPayload(app, file); err != nil {
				return err
			}
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			store := newEditor(db)
			msg, err := store.read(ctx, seqs[0])
			if err != nil {
				return fmt.Errorf("number %d: %w", seqs[0], err)
			}
			if len(set) > 0 || len(without) > 0 {
				edit.Metadata = rowformat.TextMetadata(msg.Metadata) // the store keeps the bytes of unchanged entries
				for _, entry := range set {
					key, value, _ := strings.Cut(entry, "=")
					edit.Metadata[key] = value
				}
				for _, key := range without {
					delete(edit.Metadata, key)
				}
			}
			if err := edit.Validate(); err != nil {
				return cli.Usagef("%w", err)
			}
			if err := app.Confirm(ctx, "lets message %s go again, changed by %s: %s", output.Clean(msg.UUID, inbox.MaxID), edit.By, describeEdit(edit, set, without)); err != nil {
				return err
			}
			changed, err := store.edit(ctx, seqs[0], edit)
			if err != nil {
				return err
			}
			return showEditResult(app, changedJSON{changed.Asked, changed.Changed})
		})
	}
	return app.WithYesFlag(cmd)
}

func showEditResult(app *cli.App, changed changedJSON) error {
	err := app.Print(changed, func(w io.Writer) { output.Row(w, fmt.Sprintf("%d of 1 message changed", changed.Changed)) })
	if err == nil && changed.Changed == 0 {
		app.Notef("It is not dead any more, or another message has taken its identity.")
		return cli.ErrReported
	}
	return err
}

// describeEdit summarizes an edit for the confirmation prompt.
func describeEdit(edit inbox.Edit, set, without []string) string {
	var parts []string
	if edit.Payload != nil {
		parts = append(parts, fmt.Sprintf("another payload, of %s", pluralize(len(edit.Payload), "bytes")))
	}
	if len(set) > 0 {
		parts = append(parts, fmt.Sprintf("%s of metadata set", pluralize(len(set), "keys")))
	}
	if len(without) > 0 {
		parts = append(parts, fmt.Sprintf("%s of metadata taken out", pluralize(len(without), "keys")))
	}
	return strings.Join(parts, ", ")
}

func readPayload(app *cli.App, file string) (payload []byte, err error) {
	if file == "-" {
		if !app.Yes {
			return nil, cli.Usagef("--payload - reads standard input, so nobody can answer there; repeat it with --yes")
		}
		payload, err = io.ReadAll(app.Stdin)
	} else {
		payload, err = os.ReadFile(file)
	}
	if err != nil {
		return nil, cli.Usagef("--payload cannot be read: %w", err)
	}
	if payload == nil {
		payload = []byte{}
	}
	return payload, nil
}
