package messages

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// storedList lists the stored inbox messages with a state name. No index has these states in the
// order of their numbers, so it reads the table until its page is full.
type storedList string

func (l storedList) show(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) error {
	found, err := l.read(ctx, app, db, f)
	if err != nil {
		return err
	}
	err = app.Print(map[string]any{"messages": convert(found, newFindingJSON)}, func(w io.Writer) {
		timeHeading := cmp.Or(map[storedList]string{stateProcessed: "PROCESSED AT", stateCanceled: "CANCELED AT", stateEdited: "EDITED AT"}[l], "DUE AT")
		output.Row(w, "NUMBER", "STATE", "CONSUMER", "TOPIC", "MESSAGE ID", "ATTEMPTS", timeHeading, "LAST ERROR")
		for _, m := range found {
			output.Row(w, m.Seq, m.StateName(), m.Consumer, m.Topic, m.MessageID, m.Attempts, output.Time(m.At), errorCell(m.LastError))
		}
	})
	if len(found) == f.Limit {
		noteNextPage(app, found[len(found)-1].Seq)
	}
	return err
}

func (l storedList) read(ctx context.Context, app *cli.App, db *database.DB, f inboxstore.DeadFilter) (found []inbox.Finding, err error) {
	statements, progress := optional.New(db.UnitOfWork, "state.sql"), app.NewProgress("read")
	for read := 0; ; {
		page, err := optional.Query(ctx, statements, "inbox_page", []any{f.After, inboxstore.MaxPage}, scanStored)
		if err != nil || len(page) == 0 {
			return found, err
		}
		last := len(page) < inboxstore.MaxPage
		f.After, read = page[len(page)-1].Seq, read+len(page)
		if page, err = l.candidates(ctx, db, f, page); err != nil {
			return nil, err
		}
		for _, row := range page {
			if row, err = current(ctx, db, row); err != nil {
				return nil, err
			}
			if row.StateName() != string(l) {
				continue
			}
			if found = append(found, row); len(found) == f.Limit {
				return found, nil
			}
		}
		if last {
			return found, nil
		}
		progress.Report(int64(read), 0)
	}
}

func scanStored(rows uow.Rows) (f inbox.Finding, err error) {
	var state string
	var due, now storage.Time
	err = rows.Scan(&f.Seq, &f.Consumer, &f.Topic, &f.MessageID, &state, &f.Attempts, &f.LastError, &due, &now)
	f.State, f.Consumer, f.At, f.Now = msgstate.Of(state), rowformat.Consumer(f.Consumer), due.UTC(), now.UTC()
	if owner, _, _, original := rowformat.ParseOriginal(f.Consumer, f.LastError); original && f.State == inbox.StateHandled {
		f.State, f.Consumer = inbox.StateEdited, owner
	}
	return f, err
}

// candidates returns the rows of page that match f and have the list's state.
func (l storedList) candidates(ctx context.Context, db *database.DB, f inboxstore.DeadFilter, page []inbox.Finding) (_ []inbox.Finding, err error) {
	page = slices.DeleteFunc(page, func(m inbox.Finding) bool {
		return f.Consumer != "" && m.Consumer != f.Consumer || f.Topic != "" && m.Topic != f.Topic || !strings.Contains(m.LastError, f.Error)
	})
	switch {
	case isHealthyAndDue(string(l)):
		err = msgstate.NewReader(db.UnitOfWork, optional.Inbox).Explain(ctx, page)
	case l == stateProcessed, l == stateCanceled:
		var marks map[int64]mark
		marks, err = readMarks(ctx, db, optional.Inbox, convert(page, func(m inbox.Finding) int64 { return m.Seq }))
		for i, m := range page {
			if marks[m.Seq].canceled {
				page[i].State = inbox.StateCanceled
			}
		}
	}
	return slices.DeleteFunc(page, func(m inbox.Finding) bool { return m.StateName() != string(l) }), optional.IgnoreUnsupported(err)
}

// current returns the result of Find for a stored row, or the zero value if there is none. A
// redelivery from the broker may have superseded the row.
func current(ctx context.Context, db *database.DB, row inbox.Finding) (inbox.Finding, error) {
	l := inbox.Lookup{Consumer: row.Consumer, MessageID: row.MessageID}
	if l.Validate() != nil {
		return row, nil //nolint:nilerr // a row with an invalid ID cannot be looked up
	}
	found, err := db.Inbox.Find(ctx, l)
	for _, f := range found {
		if f.Seq == row.Seq || f.Seq == 0 && row.State != inbox.StateEdited {
			f.Seq, f.Topic = row.Seq, row.Topic
			return f, nil
		}
	}
	return inbox.Finding{}, err
}
