package messages

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// OutboxCommand returns the outbox command with its subcommands.
func OutboxCommand(app *cli.App) *cobra.Command {
	cmd := cli.Group("outbox", "Manage outbox messages and pause topics")
	cmd.Long = `Manage the messages that the service has stored in the outbox for a forwarder to publish.

  pending     due, but not yet claimed by a forwarder
  blocked     waits for an earlier message with the same ordering key
  paused      waits until its topic is resumed
  scheduled   has a future due time, and has not been rejected
  running     claimed by a forwarder and being published
  retrying    rejected by the broker and will be retried
  published   accepted by the broker
  canceled    withdrawn by "outbox cancel" or "erase"
  dead        rejected too many times or impossible to decode, and is not published unless you
              requeue or edit it

Commands identify a message by its number, which "outbox list" and "find" show.`

	cmd.Example = cli.Examples(
		"outbox list --state dead", "List dead messages and their errors",
		"outbox list --metadata correlation_id=42", "Find the messages with a correlation ID",
		"outbox show 17", "Show message number 17",
		"outbox requeue --topic invoices", "Requeue the dead messages of a topic after fixing the cause",
		"outbox cancel --id timeout-4711", "Cancel a scheduled message by its ID",
	)

	cmd.AddCommand(
		outboxListCommand(app),
		outboxShowCommand(app),
		outboxRequeueCommand(app),
		outboxRepublishCommand(app),
		outboxEditCommand(app),
		outboxDiscardCommand(app),
		outboxRetryCommand(app),
		outboxPurgeCommand(app),
		pauseCommand(app, outboxBox),
		resumeCommand(app, outboxBox),
		cancelCommand(app, outboxBox),
		rescheduleCommand(app, outboxBox),
	)

	return cmd
}

// addOutboxFilterFlags defines the filter flags of cmd, and returns a function that builds the filter. Call that
// function in RunE, once the flags have been parsed.
func addOutboxFilterFlags(cmd *cobra.Command) func() operator.Filter {
	var f operator.Filter
	flags := cmd.Flags()
	flags.StringVar(&f.Topic, "topic", "", "filter by topic")
	flags.StringVar(&f.Tenant, "tenant", "", "filter by tenant")
	flags.StringVar(&f.OrderingKey, "ordering-key", "", "filter by ordering key")
	flags.StringVar(&f.Error, "error", "", "filter by a substring of the last error")
	flags.StringVar(&f.Group, "group", "", "filter by error group, as shown in the ERROR column of \"failures\"")
	older := config.AgeFlag(flags, "older-than", 0,
		"select messages that died, were published or became due at least this long ago, such as 36h or 7d")
	cli.MarkFilters(flags, "topic", "tenant", "ordering-key", "error", "group", "older-than")

	return func() operator.Filter {
		f.MinAge = time.Duration(*older)
		return f
	}
}

// outboxJSON is the JSON form of an outbox row.
type outboxJSON struct {
	Seq   int64  `json:"seq"`
	State string `json:"state"`
	messageJSON
	DueAt      *time.Time `json:"due_at,omitempty"`
	Attempt    int        `json:"attempt"` // number of claims
	Rejections int        `json:"rejections"`
	LastError  string     `json:"last_error,omitempty"`
	Owner      string     `json:"owner,omitempty"`
	LeaseUntil *time.Time `json:"lease_until,omitempty"`
	FinishedAt *time.Time `json:"finished_at,omitempty"`
	By         string     `json:"by,omitempty"`    // name of the editor
	Fault      string     `json:"fault,omitempty"` // decoding error
}

// newOutboxJSON converts a row. Its state is the stored one, such as "leased", except for a canceled row. include
// says whether to add the metadata and the payload.
func newOutboxJSON(row outboxstore.Row, include messageParts) outboxJSON {
	j := outboxJSON{
		Seq:         row.Seq,
		State:       string(row.State),
		messageJSON: newMessageJSON(row.Envelope, include),
		DueAt:       render.JSONTime(row.Envelope.DueAt),
		Attempt:     row.Attempt,
		Rejections:  row.Rejections,
		LastError:   row.LastError,
		Owner:       row.Owner,
		LeaseUntil:  render.JSONTime(row.LeaseUntil),
		FinishedAt:  render.JSONTime(row.FinishedAt),
		By:          row.By,
	}

	j.Erased = row.Erased

	// The store reports a canceled row as forwarded. Only row.Canceled tells it from a row that was published.
	if row.Canceled && row.State == outboxstore.Forwarded {
		j.State = stateCanceled
	}
	if row.Fault != nil {
		j.Fault = row.Fault.Error()
	}

	return j
}
