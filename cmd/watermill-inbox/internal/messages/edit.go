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
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file implements "inbox edit" and "outbox edit", which send one dead message again with a new payload or
// metadata. The store retains the original version as a separate row. Both commands share their code, and an editor
// supplies the parts that differ.

// editor reads and edits dead messages of the inbox or the outbox.
type editor struct {
	verb string // "replay" or "requeue", for the prompt
	// resendOperation is the replay or requeue operation, which sends a message again without an edit. The edit command
	// never applies it, but borrows its wording and reports, so that both explain a message in the same way.
	resendOperation operation

	// messages reports the state of a row, and readMessage returns the message of the row seq.
	messages    *operator.Box
	readMessage func(ctx context.Context, seq int64) (*message.Message, error)

	// saveEdit stores the new version of a dead message and makes it due. It changes nothing if the message is not
	// dead.
	saveEdit func(ctx context.Context, seq int64, edit inbox.Edit) (outboxstore.Changed, error)
}

func inboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "inbox", "Replay a dead message with a new payload or metadata", func(db *database.DB) editor {
		return editor{
			verb:            "replay",
			resendOperation: inboxReplay,
			messages:        inboxBox.open(db),
			saveEdit:        db.Inbox.EditDead,
			readMessage: func(ctx context.Context, seq int64) (*message.Message, error) {
				row, err := db.Inbox.ReadDead(ctx, seq)
				return row.Envelope.Message, err
			},
		}
	})
}

func outboxEditCommand(app *cli.App) *cobra.Command {
	return editCommand(app, "outbox", "Requeue a dead message with a new payload or metadata", func(db *database.DB) editor {
		return editor{
			verb:            "requeue",
			resendOperation: outboxRequeue,
			messages:        outboxBox.open(db),
			saveEdit:        db.Outbox.Edit,
			readMessage: func(ctx context.Context, seq int64) (*message.Message, error) {
				row, err := db.Outbox.Read(ctx, seq)
				return row.Envelope.Message, err
			},
		}
	})
}

// editCommand returns the edit command of box, which is "inbox" or "outbox".
func editCommand(app *cli.App, box, short string, newEditor func(*database.DB) editor) *cobra.Command {
	var flags editFlags

	cmd := &cobra.Command{
		Use:   "edit NUMBER",
		Short: short,
		Args:  requireOneNumber,
		Long: short + ". The message ID does not change.\n\n" +
			"If the old payload is a JSON object or array, the new payload must be valid JSON, in UTF-8 or in\n" +
			"UTF-16 with a byte order mark. It is stored as UTF-8 without that mark. Any other payload is stored\n" +
			"byte for byte. If the new payload is rejected, the exit code is 2.\n\n" +
			"The original version is retained for at least 30 days. To see it, get its number from \"find ID\" and\n" +
			"pass the number to \"" + box + " show\".",
		Example: cli.Examples(
			box+" show 17 --output fixed.json", "Save the payload to a file, to correct it there",
			box+" edit 17 --payload fixed.json --metadata currency=EUR", "Replace the payload and set a metadata key",
		),
	}

	cmd.Flags().StringVar(&flags.payloadFile, "payload", "",
		"file that contains the new payload, or - for standard input; at most 256 MiB")
	cmd.Flags().BoolVar(&flags.force, "force", false,
		"store the new payload byte for byte, even if it replaces JSON and is not valid JSON")
	cmd.Flags().StringArrayVar(&flags.setMetadata, "metadata", nil, "metadata to add or change, as key=value (repeatable)")
	cmd.Flags().StringArrayVar(&flags.removeMetadata, "without", nil, "metadata key to remove (repeatable)")
	cmd.Flags().StringVar(&flags.by, "by", "", "name to record as the editor (default: the current user)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		edit, err := flags.newEdit(app)
		if err != nil {
			return err
		}

		// The audit line omits the flags, which can contain message data.
		audit := func(changed int) { app.Audit(box+" edit", args[0], changed) }

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			request := editRequest{seq: seqs[0], edit: edit, flags: flags, audit: audit}
			return request.run(ctx, app, newEditor(db))
		})
	}

	return app.WithYesFlag(cmd)
}

// editFlags holds the flags of edit.
type editFlags struct {
	payloadFile    string
	force          bool
	setMetadata    []string // key=value entries of --metadata
	removeMetadata []string // metadata keys to remove
	by             string
}

// newEdit validates the flags, and returns an edit with the editor's name and the new payload, if
// any. The metadata is added later, because it depends on the stored message.
func (f editFlags) newEdit(app *cli.App) (inbox.Edit, error) {
	edit := inbox.Edit{By: cmp.Or(f.by, app.User())}
	switch {
	case f.payloadFile == "" && !f.changesMetadata():
		return inbox.Edit{}, cli.Usagef("specify --payload, --metadata or --without; to send the message again unchanged, use \"inbox replay\" or \"outbox requeue\"")
	case slices.ContainsFunc(f.setMetadata, func(entry string) bool { return !strings.Contains(entry, "=") }):
		return inbox.Edit{}, cli.Usagef("--metadata must have the form key=value")
	case edit.By == "":
		return inbox.Edit{}, cli.Usagef("cannot determine the current user; set --by")
	}

	if f.payloadFile != "" {
		payload, err := readPayload(app, f.payloadFile)
		if err != nil {
			return inbox.Edit{}, err
		}
		edit.Payload = payload
	}

	return edit, nil
}

// changesMetadata reports whether the flags set or remove any metadata key.
func (f editFlags) changesMetadata() bool { return len(f.setMetadata) > 0 || len(f.removeMetadata) > 0 }

// editedMetadata returns a copy of stored with --metadata and --without applied.
func (f editFlags) editedMetadata(stored message.Metadata) map[string]string {
	// An edit replaces all metadata, so start with the stored entries, converted to text. For an entry whose text is
	// not changed, the store keeps the original bytes.
	metadata := rowformat.TextMetadata(stored)
	for _, entry := range f.setMetadata {
		key, value, _ := strings.Cut(entry, "=")
		metadata[key] = value
	}

	for _, key := range f.removeMetadata {
		delete(metadata, key)
	}

	return metadata
}

// editRequest is a validated command line of edit.
type editRequest struct {
	seq   int64
	edit  inbox.Edit
	flags editFlags
	audit func(changed int) // writes the audit line
}

// run reads the message, completes the edit, asks for confirmation, and stores the edit.
func (r editRequest) run(ctx context.Context, app *cli.App, ed editor) error {
	// The borrowed reports then say "edited and replayed" or "edited and requeued". ed is a copy.
	ed.resendOperation.participle = "edited and " + ed.resendOperation.participle
	ed.resendOperation.order.Box = ed.messages
	ed.resendOperation.order.Seqs = []int64{r.seq}

	msg, err := ed.readMessage(ctx, r.seq)
	missing := errors.Is(err, inboxstore.ErrNoRow) || errors.Is(err, outboxstore.ErrNoRow)
	if err != nil && !missing {
		return fmt.Errorf("read message %d: %w", r.seq, err)
	}

	// The inbox reports ErrNoRow also for a row that exists but is not dead, so read the status even if the message is
	// missing.
	status, err := ed.messages.Status(ctx, r.seq)
	if err != nil {
		return fmt.Errorf("read message %d: %w", r.seq, err)
	}
	if missing {
		ed.resendOperation.reportSkipped(app, status, "nothing was edited")
		return cli.ErrReported
	}

	if r.flags.changesMetadata() {
		r.edit.Metadata = r.flags.editedMetadata(msg.Metadata)
	}

	if err := r.edit.Validate(); err != nil {
		return cli.Usagef("%w", err)
	}

	// The read above does not prove that the message is dead. The outbox reads rows in any state, and the broker may
	// have redelivered a dead inbox message.
	if !ed.resendOperation.order.AppliesTo(status) {
		ed.resendOperation.reportSkipped(app, status, "nothing was edited")

		// No prompt follows, but a script that lacks --yes gets the same usage error as for a dead message.
		if err := app.RequireYesOrTerminal(); err != nil {
			return err
		}

		const noneChanged = 0
		return showEditResult(app, ed, noneChanged)
	}

	if r.edit.Payload != nil {
		r.edit.Payload, err = preparePayload(app, msg.Payload, r.edit.Payload, r.flags.force)
		if err != nil {
			return err
		}
	}

	// An edit replays the message, so the user must know what that may repeat.
	var risky riskTally
	risky.add(status, ed.resendOperation.order.Risks(status))
	risky.warn(app)

	changes := describeEdit(r.edit, r.flags.setMetadata, r.flags.removeMetadata)
	err = app.Confirm(ctx, "%s message %d (ID %s) with %s, and record %s as the editor",
		ed.verb, r.seq, render.Clean(msg.UUID, inbox.MaxID), changes, r.edit.By)
	if err != nil {
		return err
	}

	result, err := ed.saveEdit(ctx, r.seq, r.edit)
	if err != nil {
		return err
	}
	r.audit(result.Changed)

	// The store reports only a count, so read the state again to explain an unchanged message.
	if result.Changed == 0 {
		status, err = ed.messages.Status(ctx, r.seq)
		if err != nil {
			return fmt.Errorf("message %d was not edited: %w", r.seq, err)
		}

		rows := []operator.Row{status}
		ed.resendOperation.reportUnchanged(app, rows, len(rows), maxListedNumbers)
	}

	return showEditResult(app, ed, result.Changed)
}

// preparePayload returns the bytes that replace the payload old, and tells the user about any conversion.
//
// If old is a JSON object or array, edited must be valid JSON, and is converted to plain UTF-8. With force, edited is
// neither validated nor converted.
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
func showEditResult(app *cli.App, ed editor, changed int) error {
	if err := showChanged(app, ed.resendOperation, changedJSON{Asked: 1, Changed: changed}); err != nil {
		return err
	}
	if changed == 0 {
		return cli.ErrReported
	}
	return nil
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

// readPayload reads the new payload from file, or from standard input if file is "-".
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

	if payload == nil { // a nil payload would leave the stored payload unchanged
		payload = []byte{}
	}

	return payload, nil
}
