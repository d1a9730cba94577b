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
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// failuresJSON is the output of failures.
type failuresJSON struct {
	Groups []failureGroupJSON `json:"groups"`
	More   bool               `json:"more"` // whether the read limit was reached
}

// failureGroupJSON is the JSON form of a group of failed messages.
type failureGroupJSON struct {
	Consumer  string     `json:"consumer,omitempty"` // inbox only
	Topic     string     `json:"topic,omitempty"`    // outbox only
	Error     string     `json:"error"`              // the value for --group
	Dead      int        `json:"dead"`
	Failing   int        `json:"failing"`             // number of retrying messages
	Uncounted int        `json:"uncounted,omitempty"` // how many of the retrying outbox messages have no rejection
	First     *time.Time `json:"first_failed_at"`     // earliest failure; for retrying outbox messages, based on the due time
	Last      *time.Time `json:"last_failed_at"`      // latest failure; for retrying outbox messages, based on the due time
	MessageID string     `json:"message_id"`          // of the group's latest message
	Seq       int64      `json:"seq,omitempty"`       // of the latest message, unless that is a retrying inbox message
	LastError string     `json:"last_error"`          // of the latest message
}

// FailuresCommand returns the failures command.
func FailuresCommand(app *cli.App) *cobra.Command {
	var consumer, topic string
	cmd := &cobra.Command{
		Use:   "failures",
		Short: "Count dead and retrying messages by error",
		Args:  cli.NoArgs,
		Long: `Count dead and retrying messages by error, for each inbox consumer and outbox topic.

Errors that differ only in numbers, IDs and e-mail addresses form one group, with # signs in place of
those values. Errors with different status codes, such as HTTP 402 and 503, form different groups.
To select a group in another command, pass its ERROR text to --group.

FIRST SEEN and LAST SEEN are the times of a group's earliest and latest failure. For a dead message,
only the time when it died counts. Both columns show "-" for an outbox group with retrying
messages that were rejected, because the outbox does not record when those messages failed.

RETRYING includes outbox messages that fail without a rejection, for example because
the broker is unavailable. Other commands show them as pending or scheduled, and --group omits them.

The counts can be incomplete, because the command reads at most 5,000 messages of each kind:

  - dead inbox messages, most recent first
  - dead outbox messages, most recent first
  - retrying inbox messages, most recently failed first
  - unfinished outbox messages with an ordering key
  - unfinished outbox messages without an ordering key

Of the unfinished outbox messages, only the retrying ones are counted. With --consumer or --topic,
the command reads up to 25,000 messages of each kind and then applies the filter.`,
		Example: cli.Examples(
			"failures", "Count all failed messages",
			`inbox replay --group "order #: rate is missing"`, "Replay the dead messages of a group after fixing the cause",
		),
	}

	cmd.Flags().StringVar(&consumer, "consumer", "", "filter by consumer; omits the outbox")
	cmd.Flags().StringVar(&topic, "topic", "", "filter by topic")
	cli.MarkFilters(cmd.Flags(), "consumer", "topic")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		warnAboutEmptyFilters(app, cmd)
		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			warnAboutConsumerFilter(ctx, app, db, consumer)

			found, err := db.Inbox.FailureGroups(ctx, inboxstore.DeadFilter{Consumer: consumer, Topic: topic})
			if err != nil {
				return err
			}

			if consumer == "" { // outbox messages have no consumer
				outboxFailures, err := db.Outbox.FailureGroups(ctx, outboxstore.Filter{Topic: topic})
				if err != nil {
					return err
				}
				found = fingerprint.Join(found, outboxFailures)
			}

			return showFailures(app, found)
		})
	}

	return cmd
}

// showFailures prints the groups, and a note if the stores reached their read limit. A group without a consumer
// belongs to the outbox.
func showFailures(app *cli.App, found inbox.Failures) error {
	list := make([]failureGroupJSON, len(found.Groups))
	for i, g := range found.Groups {
		list[i] = failureGroupJSON{
			Consumer:  g.Consumer,
			Topic:     g.Topic,
			Error:     g.Error,
			Dead:      g.Dead,
			Failing:   g.Failing,
			Uncounted: g.Uncounted,
			First:     render.JSONTime(g.First),
			Last:      render.JSONTime(g.Last),
			MessageID: g.MessageID,
			Seq:       g.Seq,
			LastError: g.LastError,
		}
	}

	err := app.Print(failuresJSON{Groups: list, More: found.More()}, func(w io.Writer) {
		render.Row(w, "DEAD", "RETRYING", "WHERE", "FIRST SEEN", "LAST SEEN", "LAST MESSAGE ID", "ERROR")

		for _, g := range found.Groups {
			where := "inbox consumer " + g.Consumer
			first := render.Time(g.First)
			last := render.Time(g.Last)
			if g.Consumer == "" {
				where = "outbox topic " + g.Topic

				// Failing counts all retrying messages, and Uncounted those without a rejection. A difference thus
				// means that the broker rejected some. The outbox does not record when those failed, and the store
				// reports their due times instead, which would mislead in these columns.
				if g.Failing > g.Uncounted {
					first = "-"
					last = "-"
				}
			}

			render.Row(w, g.Dead, g.Failing, where, first, last, g.MessageID, msgstate.DisplayError(g.Error))
		}
	})

	if found.More() {
		app.Notef("The counts may be incomplete because the read limit was reached. The limit is 5,000 messages of each kind, such as dead or retrying, or 25,000 with --consumer or --topic.")
	}

	return err
}
