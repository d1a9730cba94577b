package messages

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// findingJSON is the state of a message in one consumer or in the outbox.
type findingJSON struct {
	Sentence       string     `json:"sentence"`
	State          string     `json:"state"`
	Consumer       string     `json:"consumer,omitempty"` // empty for the outbox
	Topic          string     `json:"topic,omitempty"`
	MessageID      string     `json:"message_id"`
	Tenant         string     `json:"tenant,omitempty"`
	IdempotencyKey string     `json:"idempotency_key,omitempty"`
	Seq            int64      `json:"seq,omitempty"`
	At             *time.Time `json:"at,omitempty"`
	LeaseUntil     *time.Time `json:"lease_until,omitempty"`
	Attempts       int        `json:"attempts,omitempty"`
	LastError      string     `json:"last_error,omitempty"`
	By             string     `json:"by,omitempty"`
}

func FindCommand(app *cli.App) *cobra.Command {
	var l inbox.Lookup
	cmd := &cobra.Command{
		Use: "find [ID]", Short: "Tell where a message is, and why it was skipped or has failed",
		Long: `Tell where a message is, and why it was skipped or has failed. The ID is that of the message, as log lines have it in
message_uuid. The answer is a line for each consumer that the message has reached, and for each topic that it was to be
published to:

  handled by billing at ...          it is done. If it comes again it is skipped, as a duplicate
  accepted for billing ...           it waits to be handled: does the service run?
  failed twice in billing ...        it is tried again by itself; "inbox retry NUMBER" does it now
  dead in billing as number 17 ...   it has failed for good: fix the cause, then "inbox replay 17"
  staged for topic orders ...        it waits to be published: does the forwarder run?

A message is also skipped when another one with its idempotency key came first. It leaves nothing behind then: look for the
key, which tells of the first one.`,
		Example: cli.Examples(
			"find 0198c6d2-70f4-7d1e-9b39-4f0c2f1be5a1", "what became of this message?",
			"find --key order-4711 --tenant acme", "which message with this idempotency key came first?",
		),
	}
	cmd.Flags().StringVar(&l.Consumer, "consumer", "", "only what this consumer did with it")
	cmd.Flags().StringVar(&l.IdempotencyKey, "key", "", "idempotency key, in place of the ID")
	cmd.Flags().StringVar(&l.Tenant, "tenant", "", "tenant of the key")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 1:
			return cli.Usagef("one message at a time; see watermill-inbox find --help")
		case (len(args) == 1) == (l.IdempotencyKey != ""):
			return cli.Usagef("name the message by its id, or by --key; see watermill-inbox find --help")
		case len(args) == 1 && l.Tenant != "":
			return cli.Usagef("--tenant belongs to --key; an id has none")
		case len(args) == 1 && args[0] == "":
			return cli.Usagef("the id is empty\n%s", invalidIDHint)
		case len(args) == 1:
			l.MessageID = args[0]
		}
		if err := l.Validate(); err != nil {
			return cli.Usagef("%w\n%s", err, invalidIDHint)
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			found, err := db.Inbox.Find(ctx, l)
			if err == nil && l.Consumer == "" {
				var outboxFindings []inbox.Finding
				outboxFindings, err = db.Outbox.Find(ctx, l)
				found = append(found, outboxFindings...)
			}
			if err != nil {
				return err
			}
			return showFindings(app, found, l.MessageID == "")
		})
	}
	return cmd
}

const invalidIDHint = `A message whose id or key cannot be kept is dead under an id that begins with "invalid-": watermill-inbox inbox list --error inbox:`

// showFindings prints the result of find. A lookup by idempotency key sets showIDs.
func showFindings(app *cli.App, found []inbox.Finding, showIDs bool) error {
	list := make([]findingJSON, len(found))
	for i, f := range found {
		list[i] = findingJSON{
			Sentence: f.String(), State: string(f.State), Consumer: f.Consumer, Topic: f.Topic, MessageID: f.MessageID, Tenant: f.Tenant,
			IdempotencyKey: f.IdempotencyKey, Seq: f.Seq, At: output.JSONTime(f.At), LeaseUntil: output.JSONTime(f.Until), Attempts: f.Attempts, LastError: f.LastError,
			By: f.By,
		}
	}
	err := app.Print(map[string]any{"findings": list}, func(w io.Writer) {
		for _, f := range list {
			if showIDs {
				output.Row(w, f.MessageID+":", f.Sentence)
				continue
			}
			output.Row(w, f.Sentence)
		}
	})
	if err == nil && len(found) == 0 {
		app.Notef("Nobody knows it. The reason may be one of these:\n- It has not come here, or is being handled for the first time right now.")
		if !showIDs {
			app.Notef("- It was skipped, because another message with its idempotency key came first: watermill-inbox find --key KEY")
		}
		app.Notef("- " + invalidIDHint + "\n- It was discarded, or is older than the retention.")
		return cli.ErrReported
	}
	return err
}
