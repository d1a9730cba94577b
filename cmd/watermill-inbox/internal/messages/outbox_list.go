package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const outboxStates = "pending, blocked, paused, scheduled, running, retrying, dead, published, canceled, edited or any"

func outboxListCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List outbox messages",
		Args:  cli.NoArgs,
		Long: `List outbox messages in order of their numbers, without payloads.

--state accepts these values in any letter case:

  pending     all unclaimed messages, including blocked, paused, scheduled and retrying ones
  blocked     due messages that wait for an earlier message with the same ordering key
  paused      due messages whose topic is paused
  scheduled   messages with a future due time that the broker has not rejected
  running     messages that a forwarder has claimed (alias: leased)
  retrying    messages that the broker has rejected and that will be or are being retried
  dead        messages that were rejected too often or cannot be decoded
  published   messages that the broker has accepted (alias: forwarded)
  canceled    messages that were canceled, or erased before they were published
  edited      the original versions of edited messages
  any         all messages

Without --state, all messages are listed. The canceled list reads the table in order until the page
is full, which is slow if few messages match.` + searchHelp,
	}

	filter := addOutboxFilterFlags(cmd)
	query := addSearchFlags(cmd)
	var state string
	var after int64
	var limit int
	cmd.Flags().StringVar(&state, "state", "", "filter by state: "+outboxStates)
	cli.MarkFilters(cmd.Flags(), "state")
	addPagingFlags(cmd, &after, &limit)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		name := cmp.Or(strings.ToLower(state), stateAny)
		if !operator.HasOutboxPage(name) {
			hint := ""
			if strings.EqualFold(state, stateProcessed) {
				hint = `. Only inbox messages are processed; for finished outbox messages, use --state published`
			}
			return cli.Usagef("--state is %q; use %s%s", render.Clean(state, render.MaxQuoted), outboxStates, hint)
		}

		if err := validateLimit(limit); err != nil {
			return err
		}

		warnAboutEmptyFilters(app, cmd)

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			p := operator.Page{Filter: filter(), After: after, Limit: limit}
			p.Filter.State = name

			box := outboxBox.open(db)
			s := newSearcher(app, outboxBox, box, *query)
			rows, err := box.OutboxPage(ctx, s.applyTo(p))
			if err != nil {
				return s.finishList(ctx, name, err)
			}

			list := mapSlice(rows, func(row operator.OutboxRow) outboxJSON { return newOutboxJSON(row.Row, messageParts{}) })
			if err := app.Print(newListJSON(list), func(w io.Writer) { writeOutbox(w, rows) }); err != nil {
				return err
			}

			if len(rows) == limit { // a full page, so more rows may follow
				noteNextPage(app, rows[len(rows)-1].Seq)
			}

			return s.finishList(ctx, name, nil)
		})
	}

	return cmd
}

// writeOutbox prints rows as a table. For a row that cannot be decoded, the last column shows the decoding error
// (Fault) instead of the last publish error.
func writeOutbox(w io.Writer, rows []operator.OutboxRow) {
	render.Row(w, "NUMBER", "STATE", "TOPIC", "MESSAGE ID", "REJECTIONS", "TIME", "LAST ERROR")

	for _, row := range rows {
		m := newOutboxJSON(row.Row, messageParts{})
		failure := cmp.Or(m.Fault, row.LastError)
		if row.State == outboxstore.Edited {
			failure = fmt.Sprintf("edited by %s; original error: %s", row.By, failure)
		}

		state := row.StateName
		if row.Erased {
			state += ", erased"
		}

		label, at := outboxTimestamp(row.Row)
		render.Row(w, row.Seq, state, m.Topic, m.MessageID, row.Rejections, label+" "+render.Time(at), errorCell(failure))
	}
}

// outboxTimestamp returns the timestamp to display for a row, with a label such as "died at".
func outboxTimestamp(row outboxstore.Row) (label string, at time.Time) {
	switch row.State {
	case outboxstore.Leased:
		return "leased until", row.LeaseUntil
	case outboxstore.Forwarded:
		if row.Canceled {
			return "canceled at", row.FinishedAt
		}
		return "published at", row.FinishedAt
	case outboxstore.Dead:
		return "died at", row.FinishedAt
	case outboxstore.Edited:
		return "edited at", row.FinishedAt
	}

	return "due at", row.Envelope.DueAt
}
