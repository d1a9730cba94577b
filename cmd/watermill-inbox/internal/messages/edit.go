package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// editor reads and edits dead messages of the inbox or the outbox.
type editor struct {
	verb   string    // "replay" or "requeue"
	resend operation // the same change without an edit; it explains an unchanged row
	status func(ctx context.Context, db *database.DB, seq int64) (rowStatus, error)
	read   func(ctx context.Context, seq int64) (*message.Message, error)
	edit   func(ctx context.Context, seq int64, edit inbox.Edit) (outboxstore.Changed, error)
}

func inboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "inbox", "Replay a dead message with a new payload or metadata", func(db *database.DB) editor {
		return editor{
			verb: "replay", resend: inboxReplay(db), status: readInboxStatus, edit: db.Inbox.EditDead,
			read: func(ctx context.Context, seq int64) (*message.Message, error) {
				row, err := db.Inbox.ReadDead(ctx, seq)
				return row.Envelope.Message, err
			},
		}
	})
}

func outboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "outbox", "Requeue a dead message with a new payload or metadata", func(db *database.DB) editor {
		return editor{
			verb: "requeue", resend: outboxRequeue(db), status: readOutboxStatus, edit: db.Outbox.Edit,
			read: func(ctx context.Context, seq int64) (*message.Message, error) {
				row, err := db.Outbox.Read(ctx, seq)
				return row.Envelope.Message, err
			},
		}
	})
}

func editCommand(app *cli.App, box, short string, newEditor func(*database.DB) editor) *cobra.Command {
	var file, by string
	var set, without []string
	var force bool

	cmd := &cobra.Command{
		Use: "edit NUMBER", Short: short, Args: exactlyOneArg,
		Long: short + ". The message ID does not change.\n\n" +
			"If the old payload is a JSON object or array, the new payload must be valid JSON. A byte order mark is\n" +
			"removed, and UTF-16 and UTF-32 are converted to UTF-8. Any other payload is stored byte for byte.\n" +
			"If the new payload is rejected, the exit code is 2.\n\n" +
			"The original version is retained for at least 30 days. To see it, get its number from \"find ID\" and\n" +
			"pass the number to \"" + box + " show\".",
		Example: cli.Examples(
			box+" show 17 --output fixed.json", "Save the payload to a file, to correct it there",
			box+" edit 17 --payload fixed.json --metadata currency=EUR", "Replace the payload and set a metadata key",
		),
	}

	flags := cmd.Flags()
	flags.StringVar(&file, "payload", "", "file that contains the new payload, or - for standard input; at most 256 MiB")
	flags.BoolVar(&force, "force", false, "store the new payload byte for byte, even if it replaces JSON and is not valid JSON")
	flags.StringArrayVar(&set, "metadata", nil, "metadata to add or change, as key=value (repeatable)")
	flags.StringArrayVar(&without, "without", nil, "metadata key to remove (repeatable)")
	flags.StringVar(&by, "by", "", "name to record as the editor (default: the current user)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		edit := inbox.Edit{By: cmp.Or(by, app.User())}
		switch {
		case file == "" && len(set) == 0 && len(without) == 0:
			return cli.Usagef("specify --payload, --metadata or --without; to send the message again unchanged, use \"inbox replay\" or \"outbox requeue\"")
		case slices.ContainsFunc(set, func(entry string) bool { return !strings.Contains(entry, "=") }):
			return cli.Usagef("--metadata must have the form key=value")
		case edit.By == "":
			return cli.Usagef("cannot determine the current user; set --by")
		case file != "":
			if edit.Payload, err = readPayload(app, file); err != nil {
				return err
			}
		}

		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			store := newEditor(db)
			store.resend.participle = "edited and " + store.resend.participle

			msg, readErr := store.read(ctx, seqs[0])
			missing := errors.Is(readErr, inboxstore.ErrNoRow) || errors.Is(readErr, outboxstore.ErrNoRow)
			if readErr != nil && !missing {
				return fmt.Errorf("read message %d: %w", seqs[0], readErr)
			}

			status, err := store.status(ctx, db, seqs[0])
			if err != nil {
				return fmt.Errorf("read message %d: %w", seqs[0], err)
			}

			if missing {
				store.resend.reportSkipped(app, []rowStatus{status}, 1, "nothing was edited")
				return cli.ErrReported
			}

			if len(set) > 0 || len(without) > 0 {
				edit.Metadata = rowformat.TextMetadata(msg.Metadata) // the store keeps the bytes of unchanged entries
				for _, entry := range set {
					key, value, _ := strings.Cut(entry, "=")
					edit.Metadata[key] = value
				}

				for _, key := range without {
					if _, found := msg.Metadata[key]; !found && cli.HasStray(key) {
						return cli.StrayError("--without", key)
					}
					delete(edit.Metadata, key)
				}
			}

			if err := edit.Validate(); err != nil {
				return cli.Usagef("%w", err)
			}

			if !isDead(status) {
				store.resend.reportSkipped(app, []rowStatus{status}, 1, "nothing was edited")
				if err := app.CanConfirm(); err != nil {
					return err
				}
				return showEditResult(app, store, 0)
			}

			if edit.Payload != nil {
				if edit.Payload, err = preparePayload(app, msg.Payload, edit.Payload, force); err != nil {
					return err
				}
			}

			store.resend.warnOfReused(app, []rowStatus{status})
			if err := app.Confirm(ctx, "%s message %d (ID %s) with %s, and record %s as the editor",
				store.verb, seqs[0], output.Clean(msg.UUID, inbox.MaxID), describeEdit(edit, set, without), edit.By); err != nil {
				return err
			}

			changed, err := store.edit(ctx, seqs[0], edit)
			if err != nil {
				return err
			}

			app.Audit(box+" edit", args[0], changed.Changed) // the flags can contain message data

			if changed.Changed == 0 {
				if status, err = store.status(ctx, db, seqs[0]); err != nil {
					return fmt.Errorf("message %d was not edited: %w", seqs[0], err)
				}
				store.resend.reportUnchanged(app, []rowStatus{status}, 1, 1)
			}

			return showEditResult(app, store, changed.Changed)
		})
	}

	return app.WithYesFlag(cmd)
}

// preparePayload returns the bytes that replace the payload old, and reports any conversion.
func preparePayload(app *cli.App, old, edited []byte, force bool) ([]byte, error) {
	payload, note, err := jsonedit.Prepare(old, edited, force)
	if err != nil {
		return nil, cli.Usagef("%w (nothing was changed; to store the payload as it is, add --force)", err)
	}
	if note != "" {
		app.Notef("%s", note)
	}
	return payload, nil
}

// showEditResult prints the result of an edit. It fails the command if nothing was changed.
func showEditResult(app *cli.App, store editor, changed int) error {
	err := showChanged(app, store.resend, changedJSON{Asked: 1, Changed: changed})
	if err == nil && changed == 0 {
		return cli.ErrReported
	}
	return err
}

// describeEdit summarizes an edit for the confirmation prompt.
func describeEdit(edit inbox.Edit, set, without []string) string {
	var parts []string
	if edit.Payload != nil {
		parts = append(parts, fmt.Sprintf("a new payload of %s", pluralize(len(edit.Payload), "bytes")))
	}
	if len(set) > 0 {
		parts = append(parts, fmt.Sprintf("%s set", pluralize(len(set), "metadata keys")))
	}
	if len(without) > 0 {
		parts = append(parts, fmt.Sprintf("%s removed", pluralize(len(without), "metadata keys")))
	}

	return strings.Join(parts, " and ")
}

func readPayload(app *cli.App, file string) (payload []byte, err error) {
	if file == "-" {
		if !app.Yes {
			return nil, cli.Usagef("--payload - requires --yes, because standard input cannot also be used for the confirmation prompt")
		}
		payload, err = input.Read(app.Stdin, input.MaxPayload)
	} else {
		payload, err = input.ReadFile(file, input.MaxPayload)
	}
	if err != nil {
		return nil, cli.Usagef("cannot read --payload: %w", err)
	}

	if payload == nil {
		payload = []byte{}
	}

	return payload, nil
}
