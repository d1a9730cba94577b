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

// Filter selects the rows that match all of its nonzero fields. The zero value matches all rows.
type Filter struct {
	// State selects the rows in this state. If it is empty, rows in any state match, except that a
	// filter with a Topic omits [Edited] rows (the saved originals of edited messages). Set State
	// to Edited to list those by topic.
	State                      State
	Topic, Tenant, OrderingKey string
	// Error selects the rows whose last error contains this text.
	Error string
	// Group selects the rows of a failure group. Set it to the Error of an [inbox.FailureGroup]
	// returned by [Store.FailureGroups].
	Group string
	// Age selects the rows that were published or became dead at least this long ago, on the
	// database clock. For pending and leased rows, the age is measured from the due time.
	Age time.Duration
	// After selects the rows with a greater Seq. For pagination, set it to the Seq of the last row
	// of the previous page.
	After int64
	// Limit is the page size. It must not exceed [MaxPage]. Defaults to 100.
	Limit int
}

// MaxPage is the maximum page size for List, RequeueAll and DiscardAll.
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
		fault("State must be pending, leased, forwarded, dead, edited or an empty string, got %q", inbox.Clean(string(f.State), 64))
	}
	for _, text := range []struct{ field, value string }{
		{"Topic", f.Topic}, {"Tenant", f.Tenant}, {"OrderingKey", f.OrderingKey}, {"Error", f.Error}, {"Group", f.Group},
	} {
		if found := inbox.TextFault(text.value, MaxErrorLength); found != "" {
			fault("%s %s", text.field, found)
		}
	}
	if f.Age < 0 {
		fault("Age must not be negative, got %s", f.Age)
	}
	if f.Limit < 1 || f.Limit > MaxPage {
		fault("Limit must be between 1 and %d, got %d; use 0 for the default of 100", MaxPage, f.Limit)
	}
	return errors.Join(errs...)
}

// sift returns one page of the rows that match f. The database cannot evaluate two kinds of filter
// exactly, so sift queries a superset and filters it in Go:
//
//   - For Filter.Group, it queries the rows whose error contains a fixed part of the group's error
//     pattern.
//   - For the states [Forwarded] and [Edited], the query returns both kinds of row, because the
//     saved original of an edited message is stored as a published row.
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

// means reports whether row matches the parts of the filter that the database cannot evaluate.
func (f Filter) means(row Row) bool {
	return (f.State == "" || f.State == row.State) &&
		(f.State != Edited || (f.Topic == "" || f.Topic == row.Envelope.Topic) && time.Since(row.FinishedAt) >= f.Age) &&
		(f.Group == "" || row.failed() && fingerprint.Matches(f.Group, row.LastError))
}
