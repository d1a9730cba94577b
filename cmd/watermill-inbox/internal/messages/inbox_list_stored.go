package messages

import (
	"context"
	"encoding/json"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// This file implements "inbox list" for the states that the store has no list method for. Most of those states are
// not stored in a column, so a list narrows its rows in steps, from the cheapest to the most expensive:
//   - candidatePages reads the rows that can have the state.
//   - keepCandidates applies the filters, and the state as far as it can be found for a whole page.
//   - The searcher, unless it is nil, compares payloads and metadata.
//   - currentFinding calls Find for each remaining row, because a redelivery from the broker may have changed its
//     state.
//
// A row's number is its seq. Rows are held as inbox.Finding, the result type of Find, because that type has the rules
// that name a state.

// storedList lists the stored inbox messages with a state name, or all of them for stateAny.
type storedList string

// includes reports whether m has the state that l names. It is always true for stateAny.
func (l storedList) includes(m inbox.Finding) bool {
	return l == stateAny || m.StateName() == string(l)
}

// show prints one page of the list.
func (l storedList) show(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter, s *searcher) error {
	found, err := l.readMatches(ctx, app, db, f, s)
	if err != nil {
		return err
	}

	err = app.Print(newListJSON(mapSlice(found, newFindingJSON)), func(w io.Writer) {
		output.Row(w, "NUMBER", "STATE", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", l.timeHeading(), "LAST ERROR")
		for _, m := range found {
			output.Row(
				w,
				m.Seq,
				m.StateName(),
				m.Consumer,
				m.Topic,
				m.MessageID,
				m.Attempts,
				output.Time(m.At),
				errorCell(m.LastError),
			)
		}
	})

	if len(found) == f.Limit {
		noteNextPage(app, found[len(found)-1].Seq)
	}

	return err
}

// timeHeading names the column of a message's time, whose meaning depends on the state.
func (l storedList) timeHeading() string {
	switch l {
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

// readMatches returns up to f.Limit messages that have the list's state and match f and s. It records them in s, and
// reports its progress on standard error. The cheap tests come first: only a row that passes them is looked up for its
// current state.
func (l storedList) readMatches(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	f inboxstore.DeadFilter,
	s *searcher,
) (found []inbox.Finding, err error) {
	progress := app.NewProgress("read")
	read := 0
	for page, err := range l.candidatePages(ctx, db, f.After) {
		if err != nil {
			return nil, err
		}

		read += len(page)
		page, err = l.keepCandidates(ctx, db, f, page)
		if err != nil {
			return nil, err
		}

		for stored, err := range matchingRows(ctx, s, page, func(m inbox.Finding) int64 { return m.Seq }) {
			if err != nil {
				return nil, err
			}

			row, err := currentFinding(ctx, db, stored)
			if err != nil {
				return nil, err
			}
			if !l.includes(row) {
				continue
			}

			// currentFinding returned the zero value, because Find did not report the row. Only the list of all
			// states includes that value, and it shows the row as it is stored.
			if row.Seq == 0 {
				row = stored
			}

			s.recordMatch(row.Seq)
			found = append(found, row)
			if len(found) == f.Limit {
				return found, nil
			}
		}

		// A search reports its own progress for each candidate, but is silent for a page without candidates.
		if s == nil || len(page) == 0 {
			progress.Report(int64(read), unknownTotal)
		}
	}

	return found, nil
}

// candidatePages yields the rows after the given number that can have the list's state, in order of their numbers. Most
// rows are processed, so the lists for stateProcessed and stateAny page through the whole table. The other lists first
// collect the numbers of their few rows, and then read those rows.
func (l storedList) candidatePages(ctx context.Context, db *database.DB, after int64) iter.Seq2[[]inbox.Finding, error] {
	statements := sqlrun.New(db.UnitOfWork, "state.sql")
	if l == stateProcessed || l == stateAny {
		return tablePages(ctx, statements, after)
	}

	return func(yield func([]inbox.Finding, error) bool) {
		seqs, err := l.candidateNumbers(ctx, statements)
		if err != nil {
			yield(nil, err)
			return
		}

		slices.Sort(seqs)
		seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return seq <= after })

		for chunk := range slices.Chunk(seqs, inboxstore.MaxPage) {
			// inbox_rows returns the rows whose numbers are in a JSON array, in ascending order.
			list, _ := json.Marshal(chunk) // cannot fail
			page, err := sqlrun.Query(ctx, statements, "inbox_rows", []any{string(list)}, scanStored)
			if !yield(page, err) {
				return
			}
		}
	}
}

// tablePages yields all stored inbox rows after the given number, in order.
func tablePages(ctx context.Context, statements *sqlrun.Runner, after int64) iter.Seq2[[]inbox.Finding, error] {
	return func(yield func([]inbox.Finding, error) bool) {
		for {
			// inbox_page returns up to MaxPage rows whose numbers are greater than after, in ascending order.
			page, err := sqlrun.Query(ctx, statements, "inbox_page", []any{after, inboxstore.MaxPage}, scanStored)

			// Yield a copy, because the caller filters the page in place.
			if !yield(slices.Clone(page), err) {
				return
			}
			if len(page) < inboxstore.MaxPage {
				return
			}

			after = page[len(page)-1].Seq
		}
	}
}

// candidateNumbers returns the numbers of all rows that can have the list's state, unsorted. No index has these rows in
// order of their numbers, so a query cannot read only the next page.
func (l storedList) candidateNumbers(ctx context.Context, statements *sqlrun.Runner) ([]int64, error) {
	query := func(name string, args ...any) ([]int64, error) {
		return sqlrun.Query(ctx, statements, name, args, sqlrun.Column[int64])
	}

	switch l {
	case stateCanceled:
		return query("inbox_canceled")
	case stateEdited:
		// inbox_originals returns the rows whose consumer has the suffix of an original version; see scanStored.
		return query("inbox_originals")
	case stateRunning:
		// inbox_unfinished returns the rows whose state column has the given value.
		return query("inbox_unfinished", "leased")
	}

	// Pending, blocked, paused and scheduled rows are all stored as "accepted".
	return query("inbox_unfinished", "accepted")
}

// scanStored converts a row of inbox_page or inbox_rows. The state is only what the row itself shows. At becomes the
// row's due time, and Now the database's time; comparing them tells a scheduled row from a due one.
func scanStored(scan sqlrun.Scan) (f inbox.Finding, err error) {
	var state string
	var due, now storage.Time
	err = scan(&f.Seq, &f.Consumer, &f.Topic, &f.MessageID, &state, &f.Attempts, &f.LastError, &due, &now, &f.Tenant)

	f.State = msgstate.FromColumn(state)

	// The column holds the name of a queue, which for a retry queue is the consumer followed by a suffix.
	f.Consumer = rowformat.Consumer(f.Consumer)
	f.At = due.UTC()
	f.Now = now.UTC()

	// The original version of an edited message is a processed row whose consumer has a suffix.
	owner, _, _, isOriginal := rowformat.ParseOriginal(f.Consumer, f.LastError)
	if isOriginal && f.State == inbox.StateHandled {
		f.State = inbox.StateEdited
		f.Consumer = owner
	}

	return f, err
}

// keepCandidates returns the rows of page that match f and have the list's state.
//
// It filters page in place, and updates the states of its rows.
func (l storedList) keepCandidates(
	ctx context.Context,
	db *database.DB,
	f inboxstore.DeadFilter,
	page []inbox.Finding,
) ([]inbox.Finding, error) {
	page = slices.DeleteFunc(page, func(m inbox.Finding) bool {
		otherConsumer := f.Consumer != "" && m.Consumer != f.Consumer
		otherTopic := f.Topic != "" && m.Topic != f.Topic
		return otherConsumer || otherTopic || !strings.Contains(m.LastError, f.Error)
	})

	// The row alone does not show whether a pending message is blocked or paused.
	if isDueWithoutFailure(string(l)) {
		if err := msgstate.NewReader(db.UnitOfWork, storage.Inbox).SetPausedAndBlocked(ctx, page); err != nil {
			return nil, err
		}
	}

	return slices.DeleteFunc(page, func(m inbox.Finding) bool { return !l.includes(m) }), nil
}

// currentFinding returns the result of Find for a stored row, or the zero value if there is none. The row can be
// outdated: after the inbox has stored a message, the broker can deliver it again, and that delivery can be running
// or have processed it. The result then has that delivery's state, with the row's number and topic.
func currentFinding(ctx context.Context, db *database.DB, row inbox.Finding) (inbox.Finding, error) {
	lookup := inbox.Lookup{Consumer: row.Consumer, MessageID: row.MessageID}
	if lookup.Validate() != nil {
		return row, nil //nolint:nilerr // a row with an invalid ID cannot be looked up
	}

	found, err := findWithoutReused(ctx, db.Inbox, lookup)
	if err != nil {
		return inbox.Finding{}, err
	}

	// If Find reports the row beside a finding without a number, that finding may be of a different message.
	isRow := func(f inbox.Finding) bool { return f.Seq == row.Seq }
	if i := slices.IndexFunc(found, isRow); i > 0 {
		displaced, err := displacedAmong(ctx, db, row.Seq)
		if err != nil {
			return inbox.Finding{}, err
		}
		if displaced[row.Seq] {
			return found[i], nil
		}
	}

	for _, f := range found {
		// A finding without a number describes a delivery from the broker, whose state replaces that of the stored
		// row. The original version of an edited message is only a record, which no delivery changes.
		supersedes := f.Seq == 0 && row.State != inbox.StateEdited
		if f.Seq == row.Seq || supersedes {
			f.Seq = row.Seq
			f.Topic = row.Topic
			return f, nil
		}
	}

	return inbox.Finding{}, nil
}
