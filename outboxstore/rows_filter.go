package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Filter selects rows: those that fit everything that is set. The zero value selects all.
type Filter struct {
	// State is where the rows stand. Those that are [Edited] are found by a topic only if they are asked for.
	State                      State
	Topic, Tenant, OrderingKey string
	// Error is a part of the last error's text.
	Error string
	// Group is what the errors of a group have in common, as inbox.FailureGroup has it.
	Group string
	// Age is how long ago the row was finished or, where it is not, became due. By the database's
	// clock.
	Age time.Duration
	// After is the number after which rows are listed: that of the last row of the page before.
	After int64
	// Limit is the size of a page, at most [MaxPage]. Default: 100.
	Limit int
}

// MaxPage is the greatest number of rows that are listed, requeued or discarded at a time.
const MaxPage = 1000

func (f *Filter) prepare() error {
	if f.Limit == 0 {
		f.Limit = 100
	}
	var errs []error
	fault := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("outboxstore: Filter."+format, args...))
	}
	if !slices.Contains([]State{"", Pending, Leased, Forwarded, Dead, Edited}, f.State) {
		fault("State is %q; use one of the states, or none", inbox.Clean(string(f.State), 64))
	}
	for _, text := range []struct{ field, value string }{
		{"Topic", f.Topic}, {"Tenant", f.Tenant}, {"OrderingKey", f.OrderingKey}, {"Error", f.Error}, {"Group", f.Group},
	} {
		if found := inbox.TextFault(text.value, MaxErrorLength); found != "" {
			fault("%s %s", text.field, found)
		}
	}
	if f.Age < 0 {
		fault("Age is %s; use at least 0", f.Age)
	}
	if f.Limit < 1 || f.Limit > MaxPage {
		fault("Limit is %d; use 1 to %d", f.Limit, MaxPage)
	}
	return errors.Join(errs...)
}

// sift gives one page of the rows that a filter selects. The database finds more: for a group those that hold a part of what their errors have in
// common, and with what is published the copies of messages that were edited.
func sift(ctx context.Context, f Filter, list func(context.Context, Filter) ([]Row, error)) (found []Row, err error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}
	wider := f
	if f.Group != "" {
		wider.Group, wider.Error, wider.Limit = "", cmp.Or(f.Error, fingerprint.Literal(f.Group)), MaxPage
	}
	if f.State == Edited {
		wider.State, wider.Topic, wider.Error, wider.Age, wider.Limit = Forwarded, "", cmp.Or(wider.Error, rowformat.EditorLine("")), 0, MaxPage
	}
	for {
		rows, err := list(ctx, wider)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			wider.After = row.Seq
			if !f.means(row) {
				continue
			}
			if found = append(found, row); len(found) == f.Limit {
				return found, nil
			}
		}
		if len(rows) < wider.Limit {
			return found, nil
		}
	}
}

// means reports whether a row that the database has found is one of those that the filter selects.
func (f Filter) means(row Row) bool {
	return (f.State == "" || f.State == row.State) &&
		(f.State != Edited || (f.Topic == "" || f.Topic == row.Envelope.Topic) && time.Since(row.FinishedAt) >= f.Age) &&
		(f.Group == "" || row.failed() && f.Group == fingerprint.Text(row.LastError))
}
