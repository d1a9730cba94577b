package messages

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

const republishWarning = `Consumers handle a message again if it is dead, discarded or retrying in their inbox, or if its
inbox retention has ended. To exclude a message, select the others by number, or first run
"erase --id ID" on this database, which permanently removes its data. "inbox cancel" stops a stored
retrying message, but not a dead or discarded message.`

func outboxRepublishCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "republish [NUMBER...]",
		Short: "Send published messages again",
		Long: `Send published messages again, after a broker has lost them or a consumer's database has lost
commits. A running forwarder publishes them with their original IDs, so a consumer with an inbox skips
those that it has processed.

` + republishWarning + `

Each message keeps its number and its position in its ordering key. Canceled and erased messages, and
the original versions of edited messages, are never sent.

The command changes 1,000 messages at a time. To keep newer messages from being published in
between, pause the topic first.

Select the messages by number or with --since, which --topic, --payload-contains and --metadata can
narrow. A second run also selects the messages that the first run has sent.`,
		Example: cli.Examples(
			"outbox republish --since 1h", "Send the messages of the last hour again",
			"outbox republish 17", "Send message number 17 again",
		),
	}

	since := cmd.Flags().String("since", "",
		"select messages published since this time: an age such as 90m, or a time such as 2026-03-02T10:00:00Z")
	topic := cmd.Flags().String("topic", "", "limit --since to this topic")
	cli.MarkFilters(cmd.Flags(), "since", "topic")

	query := addSearchFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		byNumber := len(seqs) > 0
		hasSince := cmd.Flags().Changed("since")
		hasTopic := cmd.Flags().Changed("topic")
		switch {
		// Exactly one of message numbers and --since must be given, and --topic belongs to --since.
		case byNumber == hasSince, byNumber && hasTopic:
			return cli.Usagef("specify either message numbers, or --since with an optional --topic; see %s --help",
				cmd.CommandPath())
		case byNumber && query.Active():
			return cli.Usagef("message numbers cannot be combined with --payload-contains or --metadata; use --since")
		case hasTopic && textProblem(*topic) != "":
			return cli.Usagef("--topic %s", textProblem(*topic))
		}

		var start timeutil.Time
		if hasSince {
			start, err = parseSince(*since)
			if err != nil {
				return err
			}
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			order := operator.Order{Box: outboxBox.open(db), Action: operator.Republish, Seqs: seqs}
			if hasSince {
				// Publication times come from the database's clock, so an age must count from that clock too.
				now, err := order.Box.Now(ctx)
				if err != nil {
					return fmt.Errorf("nothing was queued for publishing: %w", err)
				}
				order.Filter = operator.Filter{Topic: *topic, Range: operator.TimeRange{From: start.Resolve(now)}}
			}

			republish := operation{
				order:         order,
				promptFormat:  "send %s again. This cannot be undone",
				participle:    "queued for publishing",
				requiredState: statePublished,
				warning:       republishWarning,
			}
			return runOperation(ctx, app, db, cmd, republish, newSearcher(app, outboxBox, order.Box, *query))
		})
	}

	return app.WithYesFlag(cmd)
}

// parseSince parses the value of --since.
func parseSince(text string) (timeutil.Time, error) {
	start, err := parseTimeFlag("--since", text, timeutil.ParseSince)
	if err != nil {
		return start, err
	}
	if start.At.After(time.Now()) {
		return start, cli.Usagef("--since is in the future; use a past time, or an age such as 90m")
	}

	return start, nil
}
