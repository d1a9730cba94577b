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

// scanAnyState scans the stored messages in any state, highest number first. It examines up to limit messages below
// the number in the cursor of f, and returns those that match its consumer, topic and error filters. end is zero if
// no messages follow.
func (*console) scanAnyState(ctx context.Context, b *box, f filter, limit int) (found []row, end cursor, _ error) {
	listed, err := b.contentReader.Newest(ctx, cmp.Or(f.after.seq, math.MaxInt64), limit)
	if err != nil {
		return nil, cursor{}, err
	}

	for _, stored := range listed {
		r := row{Row: stored}

		// The original of an edited message never finished, so the list shows no time for it.
		if r.IsOriginal() {
			r.At = time.Time{}
		}
		found = append(found, r)
	}

	// If the query has reached its limit, more rows may follow. The next scan must continue after all examined rows, so
	// the cursor is taken before the filters remove any.
	if len(found) == limit {
		end = found[limit-1].cursor()
	}

	return slices.DeleteFunc(found, f.excludes), end, nil
}

// Label returns the state name that the list of all stored messages shows. r.Hold, which is "paused" or "blocked",
// takes precedence, because the row's own state says only that the message is pending.
func (r row) Label() string {
	if r.IsOriginal() {
		return string(inbox.StateEdited)
	}
	return cmp.Or(r.Hold, r.finding().StateName())
}
