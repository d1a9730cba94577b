package messages

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func OutboxCommand(app *cli.App) *cobra.Command {
	cmd := cli.Group("outbox", "Messages to be published: list, show, requeue, edit and discard them")
	cmd.Long = `Messages that the service has staged, and that its forwarder publishes. Each has a number, which "list" shows and the other
commands take.

  pending     to be published, now or at a set time
  leased      being published by a forwarder
  forwarded   published
  dead        refused by the broker too often, and kept until somebody requeues, edits or discards it`
	cmd.Example = cli.Examples(
		"outbox list --state dead", "what does the broker refuse, and why?",
		"outbox show 17", "number 17, with its error",
		"outbox requeue --topic invoices", "the cause is fixed: publish its dead messages",
	)
	cmd.AddCommand(outboxListCommand(app), outboxShowCommand(app), outboxRequeueCommand(app), outboxEditCommand(app), outboxDiscardCommand(app), outboxRetryCommand(app), outboxPurgeCommand(app))
	return cmd
}

// addOutboxFilterFlags defines the filter flags and returns a function that builds the filter.
func addOutboxFilterFlags(cmd *cobra.Command) func() outboxstore.Filter {
	var f outboxstore.Filter
	flags := cmd.Flags()
	flags.StringVar(&f.Topic, "topic", "", "only messages of this topic")
	flags.StringVar(&f.Tenant, "tenant", "", "only messages of this tenant")
	flags.StringVar(&f.OrderingKey, "ordering-key", "", "only messages of this ordering key")
	flags.StringVar(&f.Error, "error", "", "only messages whose last error holds this text")
	flags.StringVar(&f.Group, "group", "", "only messages of this group: an error as \"failures\" shows it")
	older := config.AgeFlag(flags, "older-than", 0, "only messages that died, were published or became due so long ago, such as 36h or 7d")
	return func() outboxstore.Filter {
		f.Age = time.Duration(*older)
		return f
	}
}

// outboxFilterFlags lists the flags that addOutboxFilterFlags defines.
var outboxFilterFlags = []string{"topic", "tenant", "ordering-key", "error", "group", "older-than"}

// outboxJSON is the JSON form of an outbox row.
type outboxJSON struct {
	Seq   int64  `json:"seq"`
	State string `json:"state"`
	messageJSON
	DueAt      *time.Time `json:"due_at,omitempty"`
	Attempt    int        `json:"attempt"`
	Rejections int        `json:"rejections"`
	LastError  string     `json:"last_error,omitempty"`
	Owner      string     `json:"owner,omitempty"`
	LeaseUntil *time.Time `json:"lease_until,omitempty"`
	FinishedAt *time.Time `json:"finished_at,omitempty"`
	By         string     `json:"by,omitempty"`    // name of the editor
	Fault      string     `json:"fault,omitempty"` // decoding error
}

func newOutboxJSON(row outboxstore.Row, metadata, payload bool) outboxJSON {
	j := outboxJSON{
		Seq: row.Seq, State: string(row.State), messageJSON: newMessageJSON(row.Envelope, metadata, payload),
		DueAt: output.JSONTime(row.Envelope.DueAt), Attempt: row.Attempt, Rejections: row.Rejections, LastError: row.LastError,
		Owner: row.Owner, LeaseUntil: output.JSONTime(row.LeaseUntil), FinishedAt: output.JSONTime(row.FinishedAt), By: row.By,
	}
	if row.Fault != nil {
		j.Fault = row.Fault.Error()
	}
	return j
}
