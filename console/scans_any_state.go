package console

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// anyState names the list of all stored messages, for a search whose user does not know the state.
const anyState = "any"

// anyTabs holds that list for the inbox and the outbox. It has no actions, because they depend on the state.
var anyTabs = map[string]tab{
	"inbox": {
		State:       anyState,
		Label:       "Any state",
		When:        "Due or finished",
		scan:        (*console).scanAnyState,
		maxScanRows: searchStep,
		filters:     "consumer topic error",
	},
	"outbox": {
		State:       anyState,
		Label:       "Any state",
		When:        "Due or finished",
		scan:        (*console).scanAnyState,
		maxScanRows: searchStep,
		filters:     "topic error",
	},
}

// scanAnyState scans the stored messages in any state, highest number first.
func (*console) scanAnyState(ctx context.Context, b *box, f filter, rows int) (found []row, end cursor, _ error) {
	listed, err := b.contents.Newest(ctx, cmp.Or(f.after.seq, math.MaxInt64), rows)
	if err != nil {
		return nil, cursor{}, err
	}

	for _, stored := range listed {
		r := row{Row: stored}
		if r.At.Unix() == 0 || r.IsOriginal() { // the column does not hold a finish time
			r.At = time.Time{}
		}
		found = append(found, r)
	}

	// A full step means that more rows may follow. The query applies no filter, so the cursor is taken before the
	// filters remove rows.
	if len(found) == rows {
		end = found[rows-1].cursor()
	}

	return slices.DeleteFunc(found, f.excludes), end, nil
}

// Label returns the state name that the list of all stored messages shows.
func (r row) Label() string {
	if r.IsOriginal() {
		return string(inbox.StateEdited)
	}
	return cmp.Or(r.Hold, r.finding().StateName())
}
