package messages

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// findJSON is the output of find.
type findJSON struct {
	Findings []findingJSON `json:"findings"`
}

// findingJSON is the state of a message in one consumer or in the outbox.
type findingJSON struct {
	Sentence       string     `json:"sentence"`
	State          string     `json:"state"`
	StateName      string     `json:"state_name"`         // the state as text output names it
	Consumer       string     `json:"consumer,omitempty"` // omitted for the outbox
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
	Erased         bool       `json:"erased,omitempty"`
	outcomeJSON
}

// newFindingJSON converts a finding. The sentence is for people, so it has the error as text output displays it.
// LastError keeps the stored text.
func newFindingJSON(f inbox.Finding) findingJSON {
	displayed := f
	displayed.LastError = msgstate.DisplayError(f.LastError)
	return findingJSON{
		Sentence:       displayed.String(),
		State:          string(f.State),
		Consumer:       f.Consumer,
		Topic:          f.Topic,
		MessageID:      f.MessageID,
		Tenant:         f.Tenant,
		IdempotencyKey: f.IdempotencyKey,
		Seq:            f.Seq,
		At:             render.JSONTime(f.At),
		LeaseUntil:     render.JSONTime(f.Until),
		Attempts:       f.Attempts,
		LastError:      f.LastError,
		StateName:      f.StateName(),
		By:             f.By,
		Erased:         f.Erased,
		outcomeJSON:    outcomeOf(f),
	}
}

// FindCommand returns the find command.
func FindCommand(app *cli.App) *cobra.Command {
	var l inbox.Lookup

	cmd := &cobra.Command{
		Use:   "find [ID]",
		Short: "Show the state of a message by its ID or idempotency key",
		Long: `Show the state of a message. The ID is the value of the message_uuid field in the logs.

The output has a line for each consumer that has a record of the message and for each outbox topic
that it is stored for. What to do depends on the state:

  processed   nothing; a redelivery is skipped while the deduplication record is retained
  pending     if the message stays pending, check that the service or forwarder is running
  blocked     check the earlier message with the same ordering key, which may be retrying
  paused      run "inbox resume" or "outbox resume" when the reason in "stats" no longer applies
  retrying    wait for the retry or, if a number is shown, run
              "inbox retry NUMBER" or "outbox retry NUMBER"
  dead        fix the cause, then run "inbox replay NUMBER" or "outbox requeue NUMBER"
  canceled    nothing; to send the message after all, give it a new ID

A consumer also skips a message if it has a deduplication record of an earlier message with the same
tenant and idempotency key. The skipped message leaves no record. Use --key and --tenant to find the
earlier message.

The original version of an edited message gets an additional line. Erased messages are marked, as
they are in "outbox list" and "show". The line of a dead inbox message says if it was compensated, or
if its handler has succeeded. Its replay may then repeat an effect.

A search by ID also lists the reused- rows that hold other payloads with that ID. Such a row may be a
duplicate, so its replay may repeat the message's effect.`,
		Example: cli.Examples(
			"find 0198c6d2-70f4-7d1e-9b39-4f0c2f1be5a1", "Show the state of a message",
			"find --key order-4711 --tenant acme", "Find the first message with an idempotency key",
		),
	}

	cmd.Flags().StringVar(&l.Consumer, "consumer", "", "show only the state for this consumer")
	cmd.Flags().StringVar(&l.IdempotencyKey, "key", "", "search by this idempotency key instead of an ID")
	cmd.Flags().StringVar(&l.Tenant, "tenant", "", "tenant that the idempotency key belongs to")
	cli.MarkFilters(cmd.Flags(), "consumer", "key", "tenant")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		hasID := len(args) == 1
		hasKey := l.IdempotencyKey != ""

		switch {
		case len(args) > 1:
			return cli.Usagef("find takes only one message ID; see watermill-inbox find --help")
		case hasID == hasKey: // both or neither
			return cli.Usagef("specify either a message ID or --key; see watermill-inbox find --help")
		case hasID && l.Tenant != "":
			return cli.Usagef("--tenant can be used only with --key")
		case hasID && args[0] == "":
			return cli.Usagef("the message ID is empty\n%s", invalidIDHint)
		case hasID:
			l.MessageID = args[0]
		}

		if err := l.Validate(); err != nil {
			return cli.Usagef("%w\n%s", err, invalidIDHint)
		}

		warnAboutEmptyFilters(app, cmd)

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			found, err := db.Inbox.Find(ctx, l)
			if err != nil {
				return err
			}

			if l.Consumer == "" { // outbox messages have no consumer
				outboxFindings, err := db.Outbox.Find(ctx, l)
				if err != nil {
					return err
				}
				found = append(found, outboxFindings...)
			}

			byKey := l.MessageID == ""
			return showFindings(app, found, byKey)
		})
	}

	return cmd
}

// invalidIDHint tells the user where to look for a message whose ID or key is invalid, and so cannot be looked up.
const invalidIDHint = `A message with an invalid ID or key is stored as dead, unless the service has a dead-letter topic. An invalid ID is replaced by one that starts with "invalid-". To list these dead messages, run: watermill-inbox inbox list --error inbox:`

// showFindings prints the result of the find command. If nothing was found, it lists the possible reasons and returns
// cli.ErrReported. byKey is set for a lookup by idempotency key. Each line then starts with the message ID, which the
// user does not know yet.
func showFindings(app *cli.App, found []inbox.Finding, byKey bool) error {
	list := mapSlice(found, newFindingJSON)
	err := app.Print(findJSON{Findings: list}, func(w io.Writer) {
		for _, f := range list {
			f.Sentence = lineBreaksToSpaces.Replace(f.Sentence)
			if byKey {
				render.Row(w, f.MessageID+":", f.Sentence)
				continue
			}
			render.Row(w, f.Sentence)
		}
	})
	if err != nil {
		return err
	}
	if len(found) > 0 {
		return nil
	}

	app.Notef("The message was not found. Possible reasons:\n- It has not been delivered yet, or its first delivery is still in progress.")
	app.Notef("- It is still in the broker, possibly behind a failed message that is being retried. Run: watermill-inbox failures")
	if !byKey {
		app.Notef("- It was skipped because an earlier message has the same idempotency key. Run: watermill-inbox find --key KEY (add --tenant if the key has a tenant)")
	}
	app.Notef("- A cqrs processor ignored it, because the handler does not know its name. That leaves no record, so you can send it again.")
	app.Notef("- " + invalidIDHint + "\n- It was discarded, or purged after its retention period.")
	app.Notef(`To search payloads, such as for an order number, run: watermill-inbox inbox list --state any --payload-contains TEXT (or "outbox list")`)

	return cli.ErrReported
}
