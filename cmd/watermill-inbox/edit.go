package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// editing is what edit does in one of the boxes.
type editing struct {
	read func(ctx context.Context, seq int64) (*message.Message, error)
	edit func(ctx context.Context, seq int64, m inbox.Edit) (outboxstore.Changed, error)
}

func (t *tool) inboxEdit() *cobra.Command {
	return t.edit("Replay one dead message with another payload or metadata", func(db *database) editing {
		return editing{edit: db.inbox.EditDead, read: func(ctx context.Context, seq int64) (*message.Message, error) {
			row, err := db.inbox.ReadDead(ctx, seq)
			return row.Envelope.Message, err
		}}
	})
}

func (t *tool) outboxEdit() *cobra.Command {
	return t.edit("Requeue one dead message with another payload or metadata", func(db *database) editing {
		return editing{edit: db.outbox.Edit, read: func(ctx context.Context, seq int64) (*message.Message, error) {
			row, err := db.outbox.Read(ctx, seq)
			return row.Envelope.Message, err
		}}
	})
}

func (t *tool) edit(short string, of func(*database) editing) *cobra.Command {
	var file, by string
	var set, without []string
	cmd := &cobra.Command{
		Use: "edit NUMBER", Short: short, Args: oneNumber,
		Long: short + ". Its id stays. The message as it was is kept for 30 days:\n" +
			"watermill-inbox find names its number, and show shows it.",
	}
	flags := cmd.Flags()
	flags.StringVar(&file, "payload", "", "file that holds the payload; - reads standard input")
	flags.StringArrayVar(&set, "metadata", nil, "metadata to add or to change, as key=value; may be repeated")
	flags.StringArrayVar(&without, "without", nil, "key of metadata to take out; may be repeated")
	flags.StringVar(&by, "by", "", "who does it (default: the user of this shell)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := numbers(args)
		if err != nil {
			return err
		}
		m := inbox.Edit{By: cmp.Or(by, t.getenv("USER"), t.getenv("LOGNAME"), t.getenv("USERNAME"), account())}
		switch {
		case file == "" && len(set) == 0 && len(without) == 0:
			return usage("say what to change: --payload, --metadata or --without; to let the message go again as it is, use \"inbox replay\" or \"outbox requeue\"")
		case slices.ContainsFunc(set, func(entry string) bool { return !strings.Contains(entry, "=") }):
			return usage("--metadata takes key=value")
		case m.By == "":
			return usage("the name of who edits the message is missing; set --by")
		case file != "":
			if m.Payload, err = t.readPayload(file); err != nil {
				return err
			}
		}
		return t.with(cmd.Context(), func(ctx context.Context, db *database) error {
			box := of(db)
			msg, err := box.read(ctx, seqs[0])
			if err != nil {
				return fmt.Errorf("number %d: %w", seqs[0], err)
			}
			if len(set) > 0 || len(without) > 0 {
				m.Metadata = rowformat.TextMetadata(msg.Metadata) // the store keeps the bytes of unchanged entries
				for _, entry := range set {
					key, value, _ := strings.Cut(entry, "=")
					m.Metadata[key] = value
				}
				for _, key := range without {
					delete(m.Metadata, key)
				}
			}
			if err := m.Validate(); err != nil {
				return usage("%w", err)
			}
			if err := t.confirm(ctx, "lets message %s go again, changed by %s: %s", clean(msg.UUID, inbox.MaxID), m.By, changes(m, set, without)); err != nil {
				return err
			}
			changed, err := box.edit(ctx, seqs[0], m)
			if err != nil {
				return err
			}
			return t.showEdited(changedJSON{changed.Asked, changed.Changed})
		})
	}
	return t.confirmed(cmd)
}

func (t *tool) showEdited(changed changedJSON) error {
	err := t.show(changed, func(w io.Writer) { line(w, fmt.Sprintf("%d of 1 message changed", changed.Changed)) })
	if err == nil && changed.Changed == 0 {
		t.note("It is not dead any more, or another message has taken its identity.")
		return errFindings
	}
	return err
}

// changes says what a message is changed in.
func changes(m inbox.Edit, set, without []string) string {
	var parts []string
	if m.Payload != nil {
		parts = append(parts, fmt.Sprintf("another payload, of %s", count(len(m.Payload), "bytes")))
	}
	if len(set) > 0 {
		parts = append(parts, fmt.Sprintf("%s of metadata set", count(len(set), "keys")))
	}
	if len(without) > 0 {
		parts = append(parts, fmt.Sprintf("%s of metadata taken out", count(len(without), "keys")))
	}
	return strings.Join(parts, ", ")
}

// account is the name of the process's user, whom no variable names in many containers.
func account() string {
	if current, err := user.Current(); err == nil {
		return current.Username
	}
	return ""
}

func (t *tool) readPayload(file string) (payload []byte, err error) {
	if file == "-" {
		if !t.yes {
			return nil, usage("--payload - reads standard input, so nobody can answer there; repeat it with --yes")
		}
		payload, err = io.ReadAll(t.stdin)
	} else {
		payload, err = os.ReadFile(file)
	}
	if err != nil {
		return nil, usage("--payload cannot be read: %w", err)
	}
	if payload == nil {
		payload = []byte{}
	}
	return payload, nil
}
