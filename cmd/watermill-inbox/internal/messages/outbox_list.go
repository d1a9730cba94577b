package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxSelection defines the rows that a value of "outbox list --state" selects: the stored states
// to query, and a filter for the results.
type outboxSelection struct {
	states        []outboxstore.State
	matchesStatus func(rowStatus) bool // nil keeps all rows
}

// outboxSelections maps each value of --state to its rows. The store has fewer states than users see: it reports a
// blocked, paused or scheduled row as pending, and a canceled row as forwarded. "leased" and "forwarded" are
// aliases of running and published. The empty stored state selects all rows.
//
// Unlike the other values, pending means the stored state, so it includes blocked, paused, scheduled and retrying
// rows.
var outboxSelections = map[string]outboxSelection{
	stateAny:       {states: []outboxstore.State{""}},
	statePending:   {states: []outboxstore.State{outboxstore.Pending}}, // unfiltered, because scripts rely on that
	stateBlocked:   {states: []outboxstore.State{outboxstore.Pending}, matchesStatus: inState(stateBlocked)},
	statePaused:    {states: []outboxstore.State{outboxstore.Pending}, matchesStatus: inState(statePaused)},
	stateScheduled: {states: []outboxstore.State{outboxstore.Pending}, matchesStatus: inState(stateScheduled)},
	stateRetrying:  {states: []outboxstore.State{outboxstore.Pending, outboxstore.Leased}, matchesStatus: hasFailed},
	stateRunning:   {states: []outboxstore.State{outboxstore.Leased}},
	"leased":       {states: []outboxstore.State{outboxstore.Leased}},
	statePublished: {states: []outboxstore.State{outboxstore.Forwarded}, matchesStatus: inState(statePublished)},
	"forwarded":    {states: []outboxstore.State{outboxstore.Forwarded}, matchesStatus: inState(statePublished)},
	stateCanceled:  {states: []outboxstore.State{outboxstore.Forwarded}, matchesStatus: inState(stateCanceled)},
	stateDead:      {states: []outboxstore.State{outboxstore.Dead}},
	stateEdited:    {states: []outboxstore.State{outboxstore.Edited}},
}

func inState(state string) func(rowStatus) bool {
	return func(s rowStatus) bool { return s.state == state }
}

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
		selection, known := outboxSelections[name]
		if !known {
			hint := ""
			if strings.EqualFold(state, stateProcessed) {
				hint = `. Only inbox messages are processed; for finished outbox messages, use --state published`
			}
			return cli.Usagef("--state is %q; use %s%s", output.Clean(state, output.MaxQuoted), outboxStates, hint)
		}

		if err := validateLimit(limit); err != nil {
			return err
		}

		warnAboutEmptyFilters(app, cmd)

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			f := filter()
			listPage := func(after int64, limit int) ([]outboxRow, error) {
				f.After = after
				f.Limit = limit
				return selection.list(ctx, db, f)
			}

			// Without search flags, s is nil, and every listed row matches.
			s := newSearcher(app, db, storage.Outbox, *query)
			rows, err := listMatches(ctx, s, after, limit, func(row outboxRow) int64 { return row.Seq }, listPage)
			if err != nil {
				return s.finishList(ctx, name, err)
			}

			list := mapSlice(rows, func(row outboxRow) outboxJSON { return newOutboxJSON(row.Row, messageParts{}) })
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

// list returns the first f.Limit selected rows after f.After, in order of their numbers. The store filters by one
// state at a time, so list reads a full page for each stored state, and merges the pages.
func (s outboxSelection) list(ctx context.Context, db *database.DB, f outboxstore.Filter) (rows []outboxRow, err error) {
	for _, state := range s.states {
		f.State = state
		page, err := listOutbox(ctx, db, f, s.matchesStatus)
		if err != nil {
			return nil, err
		}
		rows = append(rows, page...)
	}

	slices.SortStableFunc(rows, func(a, b outboxRow) int { return cmp.Compare(a.Seq, b.Seq) })

	// Each state has its own query, so a row that a forwarder claims between two queries appears in both results.
	rows = slices.CompactFunc(rows, func(a, b outboxRow) bool { return a.Seq == b.Seq })
	return rows[:min(len(rows), f.Limit)], nil
}

// listOutbox returns up to f.Limit rows that match f and keep, each with its status. A nil keep accepts every row.
// keep tests the status, which the store cannot filter by, so listOutbox reads pages until it has enough rows.
func listOutbox(
	ctx context.Context,
	db *database.DB,
	f outboxstore.Filter,
	keep func(rowStatus) bool,
) (rows []outboxRow, err error) {
	limit := f.Limit
	// keep may reject most rows, so read full pages.
	if keep != nil {
		f.Limit = outboxstore.MaxPage
	}

	for {
		page, err := db.Outbox.List(ctx, f)
		if err != nil {
			return nil, err
		}

		withStatus, err := withOutboxStatus(ctx, db, page...)
		if err != nil {
			return nil, err
		}

		for _, row := range withStatus {
			f.After = row.Seq
			if keep != nil && !keep(row.status) {
				continue
			}

			rows = append(rows, row)
			if len(rows) == limit {
				return rows, nil
			}
		}

		if len(page) < f.Limit {
			return rows, nil
		}
	}
}

// writeOutbox prints rows as a table. For a row that cannot be decoded, the last column shows the decoding error
// (Fault) instead of the last publish error.
func writeOutbox(w io.Writer, rows []outboxRow) {
	output.Row(w, "NUMBER", "STATE", "TOPIC", "MESSAGE ID", "REJECTIONS", "TIME", "LAST ERROR")

	for _, row := range rows {
		m := newOutboxJSON(row.Row, messageParts{})
		failure := cmp.Or(m.Fault, row.LastError)
		if row.State == outboxstore.Edited {
			failure = fmt.Sprintf("edited by %s; original error: %s", row.By, failure)
		}

		state := row.status.state
		if row.Erased {
			state += ", erased"
		}

		label, at := outboxTimestamp(row.Row)
		output.Row(w, row.Seq, state, m.Topic, m.MessageID, row.Rejections, label+" "+output.Time(at), errorCell(failure))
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
