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
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// failureGroupJSON is the JSON form of a group of failed messages.
type failureGroupJSON struct {
	Consumer string     `json:"consumer,omitempty"` // empty for outbox messages that the broker rejected
	Topic    string     `json:"topic,omitempty"`
	Error    string     `json:"error"` // the value for --group
	Dead     int        `json:"dead"`
	Failing  int        `json:"failing"`
	First    *time.Time `json:"first_failed_at"`
	Last     *time.Time `json:"last_failed_at"`
	// The remaining fields describe the group's latest message.
	MessageID string `json:"message_id"`
	Seq       int64  `json:"seq,omitempty"`
	LastError string `json:"last_error"`
}

func FailuresCommand(app *cli.App) *cobra.Command {
	var consumer, topic string
	cmd := &cobra.Command{
		Use: "failures", Short: "Show what fails, why, and how often", Args: cli.NoArgs,
		Long: `Show what fails, why, and how often: dead and failing messages, counted by consumer, or topic, and error. Errors that differ
only in numbers and ids are one group, with # in their place. The latest 5,000 of each kind are read, or 25,000 with a filter.`,
		Example: cli.Examples(
			"failures", "everything that fails",
			`inbox replay --group "order #: rate is missing"`, "the cause of a group is fixed: handle its dead messages again",
		),
	}
	cmd.Flags().StringVar(&consumer, "consumer", "", "only messages of this consumer")
	cmd.Flags().StringVar(&topic, "topic", "", "only messages of this topic")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			found, err := db.Inbox.FailureGroups(ctx, inboxstore.DeadFilter{Consumer: consumer, Topic: topic})
			if err == nil && consumer == "" {
				var rejected inbox.Failures
				rejected, err = db.Outbox.FailureGroups(ctx, outboxstore.Filter{Topic: topic})
				found = fingerprint.Join(found, rejected)
			}
			if err != nil {
				return err
			}
			return showFailures(app, found)
		})
	}
	return cmd
}

func showFailures(app *cli.App, found inbox.Failures) error {
	list := make([]failureGroupJSON, len(found.Groups))
	for i, g := range found.Groups {
		list[i] = failureGroupJSON{
			Consumer: g.Consumer, Topic: g.Topic, Error: g.Error, Dead: g.Dead, Failing: g.Failing, First: output.JSONTime(g.First), Last: output.JSONTime(g.Last),
			MessageID: g.MessageID, Seq: g.Seq, LastError: g.LastError,
		}
	}
	err := app.Print(map[string]any{"groups": list, "more": found.More()}, func(w io.Writer) {
		output.Row(w, "DEAD", "FAILING", "WHERE", "FIRST", "LAST", "LAST MESSAGE", "ERROR")
		for _, g := range found.Groups {
			where := "inbox of " + g.Consumer
			if g.Consumer == "" {
				where = "outbox, to " + g.Topic
			}
			output.Row(w, g.Dead, g.Failing, where, output.Time(g.First), output.Time(g.Last), g.MessageID, g.Error)
		}
	})
	if found.More() {
		app.Notef("There are more: these are the latest ones. Filters narrow it.")
	}
	return err
}
