package messages

import (
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

const inboxStates = "pending, blocked, paused, scheduled, running, retrying, dead, processed, canceled, edited or any"

func inboxListCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List inbox messages by state",
		Args:  cli.NoArgs,
		Long: `List inbox messages by state, without payloads.

--state accepts these values in any letter case:

  dead       messages that failed permanently or exhausted their attempts
  retrying   all messages that have failed and will be delivered again
  pending    due messages that no process has claimed
  blocked    due messages that wait for an earlier message with the same ordering key
  paused     due messages whose consumer is paused
  scheduled  messages with a future due time that have not failed
  running    messages that a process has claimed
  processed  messages that were handled
  canceled   messages that were canceled, or erased before they were handled
  edited     the original versions of edited messages
  any        all stored messages

A dead message is marked as compensated if its dead hook has committed, and as succeeded if its
leased handler has returned nil. Its replay may then repeat an effect; see "inbox replay".

Except for dead and retrying, the lists read only the stored messages. They omit messages that
are handled directly from a broker; use "find" or the console for those. These lists do not accept
--group or --older-than. Each page of an unfinished state reads the numbers of the whole backlog.
The lists processed and any read the table in order until the page is full, which is slow with a
filter that rarely matches.

Each message that the inbox stores has a number, which the other inbox commands take as an argument.
If the broker will redeliver a message, the inbox stores only a record of its failure. Such messages
are listed last, without a number or due time. They come from the 1,000 most recent failure records
that match the filters. If they do not all fit on the last page, raise --limit or add filters.

Two older values of --state overlap with retrying:

  waiting    the messages that "inbox give-up --all" selects:
             - retrying messages that have a number
             - replayed messages that are unfinished
             - messages from a broker that were stored because of an ordering key or a pause
  failing    the last recorded failure of each retrying message, most recent first, without numbers

--after, --tenant, --payload-contains and --metadata cannot be used with --state failing. A search and
--tenant omit messages without a number, because the inbox does not store their payload, metadata or
tenant.` + searchHelp,
	}

	filter := addInboxFilterFlags(cmd)
	query := addSearchFlags(cmd)
	var state string
	var after int64
	var limit int
	cmd.Flags().StringVar(&state, "state", "dead", "state to list: "+inboxStates)
	cli.MarkFilters(cmd.Flags(), "state")
	addPagingFlags(cmd, &after, &limit)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// Choose the list before connecting, so that a usage error needs no database.
		p := operator.Page{Filter: filter(), After: after, Limit: limit}
		p.Filter.State = strings.ToLower(state)

		printList, err := chooseInboxList(state, p, *query)
		if err != nil {
			return err
		}

		if err := validateLimit(limit); err != nil {
			return err
		}

		warnAboutEmptyFilters(app, cmd)

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			warnAboutConsumerFilter(ctx, app, db, p.Filter.Consumer)

			box := inboxBox.open(db)
			s := newSearcher(app, inboxBox, box, *query)
			err := printList(ctx, app, box, s.applyTo(p))
			return s.finishList(ctx, p.Filter.State, err)
		})
	}

	return cmd
}

// inboxListPrinter prints one page of a list.
type inboxListPrinter func(context.Context, *cli.App, *operator.Box, operator.Page) error

// chooseInboxList returns the printer for p. It returns a usage error if the state is unknown, or if its list cannot
// apply the filter or query. state is the value of --state as the user wrote it.
func chooseInboxList(state string, p operator.Page, query search.Query) (inboxListPrinter, error) {
	switch p.Filter.State {
	case stateDead:
		return listDead, nil

	case stateRetrying:
		return listRetrying, nil

	case "waiting":
		return listWaiting, nil

	case "failing":
		if p.After != 0 {
			return nil, cli.Usagef("--after cannot be used with --state failing, which lists no message numbers; use --state retrying, or --limit and filters")
		}
		if query.Active() {
			return nil, cli.Usagef("--payload-contains and --metadata cannot be used with --state failing, whose records have no payload or metadata; use --state retrying")
		}
		if p.Filter.Tenant != "" {
			return nil, cli.Usagef("--tenant cannot be used with --state failing, whose records have no tenant; use --state retrying")
		}

		return listFailing, nil

	case statePending, stateBlocked, statePaused, stateScheduled, stateRunning,
		stateProcessed, stateCanceled, stateEdited, stateAny:
		if p.Filter.Group != "" || p.Filter.MinAge != 0 {
			return nil, cli.Usagef("--group and --older-than select failures, so they cannot be used with --state %s; use --consumer, --topic, --tenant or --error",
				state)
		}

		return listStored, nil

	case statePublished:
		return nil, cli.Usagef(`only outbox messages are published; use --state processed, or "watermill-inbox outbox list --state published"`)

	default:
		return nil, cli.Usagef("--state is %q; use %s", render.Clean(state, render.MaxQuoted), inboxStates)
	}
}

// listDead prints a page of dead messages. It is the default list, so an empty result suggests other states.
func listDead(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	rows, err := box.DeadPage(ctx, p)
	if err != nil {
		return err
	}

	list := make([]deadJSON, len(rows))
	for i, row := range rows {
		list[i] = newDeadJSON(row, messageParts{})
	}

	err = app.Print(newListJSON(list), func(w io.Writer) {
		render.Row(w, "NUMBER", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "DIED AT", "OUTCOME", "LAST ERROR")
		for i, row := range rows {
			render.Row(
				w,
				row.Seq,
				row.Consumer,
				list[i].Topic,
				list[i].MessageID,
				row.Attempts,
				render.Time(row.DiedAt),
				cmp.Or(list[i].text(), "-"),
				errorCell(msgstate.DisplayError(row.LastError)),
			)
		}
	})

	if len(rows) == p.Limit {
		noteNextPage(app, rows[len(rows)-1].Seq)
	}
	if err != nil {
		return err
	}

	// An empty later page only ends the list. A search gets no hint here, because suggestOtherState does not apply
	// the search, and finishList reports a search without matches.
	isEmptyList := len(rows) == 0 && p.After == 0
	if isEmptyList && p.Search == nil {
		return suggestOtherState(ctx, app, box, p)
	}

	return nil
}

// suggestOtherState names another value of --state if messages match p that are unfinished, but not dead.
func suggestOtherState(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	// One row of each list is enough for a hint.
	p.Limit = 1
	waiting, err := box.WaitingPage(ctx, p)
	if err != nil {
		return err
	}

	// If the failure records are unreadable, the waiting rows can still justify a hint, so err is returned only after
	// the hint is printed.
	var failing []inboxstore.Failing
	if p.Filter.Tenant == "" { // a failure record has no tenant
		failing, err = box.FailingPage(ctx, p)
	}

	hasStoredRetry := len(waiting) > 0 && waiting[0].Attempts > 0
	switch {
	case len(failing) > 0 || hasStoredRetry:
		app.Notef("No dead messages match, but some messages are retrying. To list them, add --state retrying")
	case len(waiting) > 0:
		app.Notef("No dead messages match, but some messages are waiting after a replay, a pause or an earlier message with their ordering key. To list them, add --state waiting")
	}

	return err
}

// listWaiting prints a page of the messages that "inbox give-up --all" selects.
func listWaiting(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	rows, err := box.WaitingPage(ctx, p)
	if err != nil {
		return err
	}
	return showWaitingAndUnstored(app, rows, nil, p.Limit) // this list has no unstored messages
}

// listRetrying prints a page of the retrying messages that the inbox stores, ordered by number. If
// the page has room left, it adds failed messages that are not stored and that the broker will
// redeliver.
func listRetrying(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	page, err := box.RetryingPage(ctx, p)
	if err != nil {
		return err
	}

	err = showWaitingAndUnstored(app, page.Stored, page.Unstored, p.Limit)

	if page.MoreUnstored {
		app.Notef("There may be more retrying messages without a number. To see them, raise --limit or add filters.")
	}
	if p.Filter.Tenant != "" {
		app.Notef("--tenant omits the retrying messages that the broker will redeliver, because their tenant is not stored.")
	}

	return err
}

// showWaitingAndUnstored prints the stored messages in rows, followed by the failed messages in unstored,
// which the broker will redeliver.
//
// If rows has limit entries, it also tells the user how to get the next page.
func showWaitingAndUnstored(app *cli.App, rows []operator.WaitingRow, unstored []inboxstore.Failing, limit int) error {
	list := []any{} // [] instead of null in JSON
	for _, row := range rows {
		list = append(list, newWaitingJSON(row.WaitingRow, messageParts{}))
	}
	for _, record := range unstored {
		list = append(list, newFailingJSON(record))
	}

	err := app.Print(newListJSON(list), func(w io.Writer) {
		render.Row(w, "NUMBER", "STATE", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "DUE AT", "LAST ERROR")
		for _, row := range rows {
			m := newMessageJSON(row.Envelope, messageParts{})
			render.Row(
				w,
				row.Seq,
				row.StateName,
				row.Consumer,
				m.Topic,
				m.MessageID,
				row.Attempts,
				render.Time(row.Envelope.DueAt),
				errorCell(withoutPlaceholder(row.LastError)),
			)
		}
		for _, record := range unstored {
			render.Row(
				w,
				"-",
				stateRetrying,
				record.Consumer,
				record.Topic,
				record.MessageID,
				record.Attempts,
				"-",
				errorCell(record.LastError),
			)
		}
	})

	if len(rows) == limit {
		noteNextPage(app, rows[len(rows)-1].Seq)
	}

	return err
}

// listFailing prints the most recent failure records. They have no numbers, so the list has one page.
func listFailing(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	rows, err := box.FailingPage(ctx, p)
	if err != nil {
		return err
	}

	list := make([]failingJSON, len(rows))
	for i, row := range rows {
		list[i] = newFailingJSON(row)
	}

	return app.Print(newListJSON(list), func(w io.Writer) {
		render.Row(w, "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "LAST FAILED AT", "LAST ERROR")
		for _, row := range rows {
			render.Row(
				w,
				row.Consumer,
				row.Topic,
				row.MessageID,
				row.Attempts,
				render.Time(row.LastFailedAt),
				errorCell(row.LastError),
			)
		}
	})
}

// listStored prints a page of the stored messages in any other state.
func listStored(ctx context.Context, app *cli.App, box *operator.Box, p operator.Page) error {
	progress := app.NewProgress("read")
	p.OnScan = func(rows int) { progress.Report(int64(rows), unknownTotal) }

	found, err := box.StoredPage(ctx, p)
	if err != nil {
		return err
	}

	err = app.Print(newListJSON(mapSlice(found, newFindingJSON)), func(w io.Writer) {
		render.Row(w, "NUMBER", "STATE", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", timeHeading(p.Filter.State), "LAST ERROR")
		for _, m := range found {
			render.Row(
				w,
				m.Seq,
				stateCell(m),
				m.Consumer,
				m.Topic,
				m.MessageID,
				m.Attempts,
				render.Time(m.At),
				errorCell(m.LastError),
			)
		}
	})

	if len(found) == p.Limit {
		noteNextPage(app, found[len(found)-1].Seq)
	}

	return err
}

// stateCell returns the state of a message, with the outcome of a dead one, as in "dead,compensated".
func stateCell(f inbox.Finding) string {
	if outcome := outcomeOf(f).text(); outcome != "" {
		return f.StateName() + "," + outcome
	}
	return f.StateName()
}

// timeHeading names the column of a message's time, whose meaning depends on the state.
func timeHeading(state string) string {
	switch state {
	case stateProcessed:
		return "PROCESSED AT"
	case stateCanceled:
		return "CANCELED AT"
	case stateEdited:
		return "EDITED AT"
	case stateAny:
		return "TIME"
	default:
		return "DUE AT"
	}
}
