package messages

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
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

		selection := publishedSince{topic: *topic}
		if hasSince {
			if err := selection.parse(*since); err != nil {
				return err
			}
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			republish := operation{
				promptFormat:  "send %s again. This cannot be undone",
				participle:    "queued for publishing",
				requiredState: statePublished,
				isEligible:    func(s rowStatus) bool { return s.state == statePublished && !s.erased },
				apply:         db.Outbox.Republish,
				warning:       republishWarning,
				search:        newSearcher(app, db, storage.Outbox, *query),
				readStatus: func(ctx context.Context, seq int64) (rowStatus, error) {
					return readOutboxStatus(ctx, db, seq)
				},
				listPage: func(ctx context.Context, after int64) ([]rowStatus, error) {
					// selection.list reads by publication time, so it cannot continue after a number. It returns all
					// rows in the first call, and the empty result of the second call ends the list.
					if after > 0 {
						return nil, nil
					}
					return selection.list(ctx, db)
				},
			}

			return runOperation(ctx, app, cmd, republish, seqs)
		})
	}

	return app.WithYesFlag(cmd)
}

// publishedSince selects recently published messages.
type publishedSince struct {
	topic    string
	earliest time.Time     // the earliest publication time; if --since is an age, zero until list computes it
	age      time.Duration // zero if --since is a time
}

// parse sets s.earliest or s.age from the value of --since.
func (s *publishedSince) parse(since string) error {
	start, err := parseTimeFlag("--since", since, timeutil.ParseSince)
	if err != nil {
		return err
	}
	if start.At.After(time.Now()) {
		return cli.Usagef("--since is in the future; use a past time, or an age such as 90m")
	}

	s.earliest = start.At
	s.age = -start.Offset
	return nil
}

// includes reports whether a row of outbox_finished matches --since and --topic. Canceled and erased messages, and
// the original versions of edited messages, must not be sent, and never match.
func (s *publishedSince) includes(row msgrow.Row) bool {
	_, _, _, isOriginal := rowformat.ParseOriginal(row.Topic, row.LastError)
	topicMatches := s.topic == "" || s.topic == row.Topic
	mayBeSent := !row.Canceled() && !row.Erased && !isOriginal
	return mayBeSent && !row.At.Before(s.earliest) && topicMatches
}

// list returns the selected rows in order of their numbers. It reads the published rows from the newest to the start
// time, so older rows cost nothing. If --since was an age, it also sets s.earliest.
func (s *publishedSince) list(ctx context.Context, db *database.DB) (selected []rowStatus, err error) {
	statements := sqlrun.New(db.UnitOfWork, "console.sql")

	// outbox_finished returns the rows before a position, newest first. A position is the time at which a row was
	// published and the row's number. cursor starts later than every row, and then holds the last row read.
	cursor := msgrow.Row{At: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)}
	for !cursor.At.Before(s.earliest) {
		args := []any{
			string(outboxstore.Forwarded),
			"", // any consumer
			"", // any topic; s.includes applies --topic
			"", // any error
			0,  // any age
			cursor.At.UnixMicro(),
			cursor.Seq,
			outboxstore.MaxPage, // the most rows to read
		}
		page, err := sqlrun.Query(ctx, statements, "outbox_finished", args, msgrow.Scan)
		if err != nil {
			return nil, err
		}

		// The statement applies its filters after it has read a page. To tell a caller with filters where to
		// continue, it adds a row without a state to a full page. This call has no filters, so that row only repeats
		// the position of the last one.
		page = slices.DeleteFunc(page, func(row msgrow.Row) bool { return row.State == "" })
		if len(page) == 0 {
			break
		}

		cursor = page[len(page)-1]

		// If --since was an age, s.earliest is still zero. Publication times come from the database's clock, so
		// s.earliest must too. Reading that clock takes the ID of an existing message, which the first page provides.
		if s.earliest.IsZero() {
			s.earliest = databaseTime(ctx, db.Outbox.Find, page[0].MessageID).Add(-s.age)
		}

		for _, row := range page {
			if s.includes(row) {
				selected = append(selected, rowStatus{seq: row.Seq, state: statePublished})
			}
		}
	}

	slices.SortFunc(selected, func(a, b rowStatus) int { return cmp.Compare(a.seq, b.seq) })
	return selected, nil
}
