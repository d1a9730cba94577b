package messages

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// This file implements "inbox list". Its lists come from three methods of the store:
//   - ListDead returns the dead messages.
//   - ListWaiting returns the stored messages that have failed and will be retried, and also those that wait after
//     a replay, a pause or an earlier message with their ordering key.
//   - Failing returns failure records. A record has no message number or payload, and is all that the inbox has of
//     a failed message that the broker will redeliver.
//
// inbox_list_stored.go serves the other states. A searcher applies --payload-contains and --metadata, and is nil
// without those flags.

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

--after, --payload-contains and --metadata cannot be used with --state failing. A search omits
messages without a number, because the inbox does not store their payload or metadata.` + searchHelp,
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
		f := filter()
		f.After = after
		f.Limit = limit

		printList, err := chooseInboxList(state, f, *query)
		if err != nil {
			return err
		}

		if err := validateLimit(limit); err != nil {
			return err
		}

		warnAboutEmptyFilters(app, cmd)

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			warnAboutConsumerFilter(ctx, app, db, f.Consumer)

			s := newSearcher(app, db, storage.Inbox, *query)
			err := printList(ctx, app, db, f, s)
			return s.finishList(ctx, strings.ToLower(state), err)
		})
	}

	return cmd
}

// inboxListPrinter prints one page of a list. Every list takes a DeadFilter, whatever its state.
type inboxListPrinter func(context.Context, *cli.App, *database.DB, inboxstore.DeadFilter, *searcher) error

// chooseInboxList returns the printer for a value of --state. It returns a usage error if the state is unknown, or if
// its list cannot apply f or query.
func chooseInboxList(state string, f inboxstore.DeadFilter, query search.Query) (inboxListPrinter, error) {
	switch name := strings.ToLower(state); name {
	case stateDead:
		return listDead, nil

	case stateRetrying:
		return listRetrying, nil

	case "waiting":
		return listWaiting, nil

	case "failing":
		if f.After != 0 {
			return nil, cli.Usagef("--after cannot be used with --state failing, which lists no message numbers; use --state retrying, or --limit and filters")
		}
		if query.Active() {
			return nil, cli.Usagef("--payload-contains and --metadata cannot be used with --state failing, whose records have no payload or metadata; use --state retrying")
		}

		return listFailing, nil

	case statePending, stateBlocked, statePaused, stateScheduled, stateRunning,
		stateProcessed, stateCanceled, stateEdited, stateAny:
		if f.Group != "" || f.Age != 0 {
			return nil, cli.Usagef("--group and --older-than select failures, so they cannot be used with --state %s; use --consumer, --topic or --error",
				state)
		}

		return storedList(name).show, nil

	case statePublished:
		return nil, cli.Usagef(`only outbox messages are published; use --state processed, or "watermill-inbox outbox list --state published"`)

	default:
		return nil, cli.Usagef("--state is %q; use %s", output.Clean(state, output.MaxQuoted), inboxStates)
	}
}

// listInboxMatches returns up to f.Limit rows that match f and the search s, and records the matches in s. list is the
// store's query, which a search may call several times, and seq returns a row's message number.
func listInboxMatches[Row any](ctx context.Context, s *searcher, f inboxstore.DeadFilter,
	list func(context.Context, inboxstore.DeadFilter) ([]Row, error), seq func(Row) int64,
) ([]Row, error) {
	return listMatches(ctx, s, f.After, f.Limit, seq, func(after int64, limit int) ([]Row, error) {
		f.After = after
		f.Limit = limit
		return list(ctx, f)
	})
}

func waitingSeq(row inboxstore.WaitingRow) int64 { return row.Seq }

// listDead prints a page of dead messages. It is the default list, so an empty result suggests other states.
func listDead(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter, s *searcher) error {
	rows, err := listInboxMatches(ctx, s, f, db.Inbox.ListDead, func(row inboxstore.DeadRow) int64 { return row.Seq })
	if err != nil {
		return err
	}

	list := make([]deadJSON, len(rows))
	for i, row := range rows {
		list[i] = newDeadJSON(row, messageParts{})
	}

	err = app.Print(newListJSON(list), func(w io.Writer) {
		output.Row(w, "NUMBER", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "DIED AT", "LAST ERROR")
		for i, row := range rows {
			output.Row(
				w,
				row.Seq,
				row.Consumer,
				list[i].Topic,
				list[i].MessageID,
				row.Attempts,
				output.Time(row.DiedAt),
				errorCell(msgstate.DisplayError(row.LastError)),
			)
		}
	})

	if len(rows) == f.Limit {
		noteNextPage(app, rows[len(rows)-1].Seq)
	}
	if err != nil {
		return err
	}

	// An empty later page only ends the list. A search gets no hint here, because suggestOtherState does not apply
	// the search, and finishList reports a search without matches.
	isEmptyList := len(rows) == 0 && f.After == 0
	if isEmptyList && s == nil {
		return suggestOtherState(ctx, app, db, f)
	}

	return nil
}

// suggestOtherState names another value of --state if messages match f that are unfinished, but not dead.
func suggestOtherState(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) error {
	// One row of each list is enough for a hint.
	f.Limit = 1
	waiting, err := db.Inbox.ListWaiting(ctx, f)
	if err != nil {
		return err
	}

	// If the failure records are unreadable, the waiting rows can still justify a hint, so err is returned only after
	// the hint is printed.
	failing, err := db.Inbox.Failing(ctx, f)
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
func listWaiting(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter, s *searcher) error {
	rows, err := listInboxMatches(ctx, s, f, db.Inbox.ListWaiting, waitingSeq)
	if err != nil {
		return err
	}
	return showWaitingAndUnstored(ctx, app, db, rows, nil, f.Limit) // this list has no unstored messages
}

// listRetrying prints a page of the retrying messages that the inbox stores, ordered by number. If
// the page has room left, it adds failed messages that are not stored and that the broker will
// redeliver.
func listRetrying(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter, s *searcher) error {
	// ListWaiting cannot filter by attempts, so listFailed reads its pages until it has f.Limit rows that have
	// failed.
	listFailed := func(ctx context.Context, f inboxstore.DeadFilter) (rows []inboxstore.WaitingRow, err error) {
		err = eachWaiting(ctx, db, f, func(row inboxstore.WaitingRow) bool {
			if row.Attempts > 0 { // excludes replayed, blocked and paused messages
				rows = append(rows, row)
			}
			return len(rows) < f.Limit
		})
		return rows, err
	}

	rows, err := listInboxMatches(ctx, s, f, listFailed, waitingSeq)
	if err != nil {
		return err
	}

	// Messages without a number follow the last stored message, so a full page omits them.
	// A search omits them too, because the inbox has no payload or metadata to compare.
	if len(rows) == f.Limit || s != nil {
		return showWaitingAndUnstored(ctx, app, db, rows, nil, f.Limit)
	}

	unstored, more, err := unstoredFailures(ctx, db, f, rows)
	if err != nil {
		return err
	}

	room := f.Limit - len(rows)
	err = showWaitingAndUnstored(ctx, app, db, rows, unstored[:min(len(unstored), room)], f.Limit)

	if more || len(unstored) > room {
		app.Notef("There may be more retrying messages without a number. To see them, raise --limit or add filters.")
	}

	return err
}

// unstoredFailures returns the recent failure records of messages that the broker will redeliver and the inbox does
// not store. more reports whether there may be older records. A stored message has a failure record too, and must not
// be listed twice, so each record's message is looked up. The messages in listed are known to be stored, which saves
// their lookups.
func unstoredFailures(
	ctx context.Context,
	db *database.DB,
	f inboxstore.DeadFilter,
	listed []inboxstore.WaitingRow,
) (records []inboxstore.Failing, more bool, err error) {
	// Failure records have no numbers, so --after does not apply. Read as many as the store allows, because the
	// records of stored messages are dropped below.
	f.After = 0
	f.Limit = inboxstore.MaxPage

	records, err = db.Inbox.Failing(ctx, f)
	if err != nil {
		return nil, false, err
	}

	more = len(records) == f.Limit
	known := map[inbox.Lookup]bool{}
	for _, row := range listed {
		known[inbox.Lookup{Consumer: row.Consumer, MessageID: row.Envelope.Message.UUID}] = true
	}

	var unstored []inboxstore.Failing
	for _, record := range records {
		l := inbox.Lookup{Consumer: record.Consumer, MessageID: record.MessageID}
		if known[l] {
			continue
		}

		found, err := findWithoutReused(ctx, db.Inbox, l)
		if err != nil {
			return nil, false, err
		}

		// A finding with a number (Seq) is a stored row. Two kinds of rows are never delivered again, and do not count:
		// the original version of an edited message, and the row of a processed message (StateHandled).
		stored := slices.ContainsFunc(found, func(finding inbox.Finding) bool {
			return finding.Seq != 0 && finding.State != inbox.StateEdited && finding.State != inbox.StateHandled
		})
		if !stored {
			unstored = append(unstored, record)
		}
	}

	return unstored, more, nil
}

// eachWaiting calls yield for each row of Store.ListWaiting that matches f, until yield returns false. It starts
// after f.After, and ignores f.Limit.
func eachWaiting(
	ctx context.Context,
	db *database.DB,
	f inboxstore.DeadFilter,
	yield func(inboxstore.WaitingRow) bool,
) error {
	f.Limit = inboxstore.MaxPage
	for {
		page, err := db.Inbox.ListWaiting(ctx, f)
		if err != nil {
			return err
		}

		for _, row := range page {
			f.After = row.Seq
			if !yield(row) {
				return nil
			}
		}

		if len(page) < f.Limit {
			return nil
		}
	}
}

// showWaitingAndUnstored prints the stored messages in rows, followed by the failed messages in unstored,
// which the broker will redeliver.
//
// If rows has limit entries, it also tells the user how to get the next page.
func showWaitingAndUnstored(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	rows []inboxstore.WaitingRow,
	unstored []inboxstore.Failing,
	limit int,
) error {
	statuses, err := waitingStatuses(ctx, db, rows)
	if err != nil {
		return err
	}

	list := []any{} // [] instead of null in JSON
	for _, row := range rows {
		list = append(list, newWaitingJSON(row, messageParts{}))
	}
	for _, record := range unstored {
		list = append(list, newFailingJSON(record))
	}

	err = app.Print(newListJSON(list), func(w io.Writer) {
		output.Row(w, "NUMBER", "STATE", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "DUE AT", "LAST ERROR")
		for i, row := range rows {
			m := newMessageJSON(row.Envelope, messageParts{})
			output.Row(
				w,
				row.Seq,
				statuses[i].state,
				row.Consumer,
				m.Topic,
				m.MessageID,
				row.Attempts,
				output.Time(row.Envelope.DueAt),
				errorCell(withoutPlaceholder(row.LastError)),
			)
		}
		for _, record := range unstored {
			output.Row(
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
func listFailing(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter, _ *searcher) error {
	rows, err := db.Inbox.Failing(ctx, f)
	if err != nil {
		return err
	}

	list := make([]failingJSON, len(rows))
	for i, row := range rows {
		list[i] = newFailingJSON(row)
	}

	return app.Print(newListJSON(list), func(w io.Writer) {
		output.Row(w, "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", "LAST FAILED AT", "LAST ERROR")
		for _, row := range rows {
			output.Row(
				w,
				row.Consumer,
				row.Topic,
				row.MessageID,
				row.Attempts,
				output.Time(row.LastFailedAt),
				errorCell(row.LastError),
			)
		}
	})
}
