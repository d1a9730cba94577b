package operator

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
)

// This file defines the lists that are read in steps of limited cost. The arguments of a list's scan are the values of
// the state column, which can differ from the list's name: "accepted" (inbox) and "pending" (outbox) mean unclaimed,
// "leased" means running, and "forwarded" means published.

// AnyState names the list of all stored messages, for a search whose user does not know the state.
const AnyState = "any"

const (
	// firstStepRows is the number of rows in the first step of a scan. It is one more than a page of the console
	// holds, which shows whether another page follows.
	firstStepRows = 51
	// maxScanFinished is the most rows that one query scans in a list of finished messages, such as
	// dead or processed ones. maxScanUnfinished is the limit for unfinished messages. It is lower, because
	// it applies to each consumer separately. At 10,000 rows, PostgreSQL would compile the query with JIT.
	maxScanFinished   = 5_000
	maxScanUnfinished = 1_000
)

// A List holds the messages in one state.
//
// Lists can overlap. A stored retry whose backoff has expired is both retrying and pending, and an inbox message can be
// both running and retrying. Canceled and erased messages are in the processed and published lists.
type List struct {
	State string
	// Filters names the filters that the list applies in addition to a search, separated by spaces. A caller must refuse
	// any other filter, because the list would ignore it.
	Filters string

	scan        listScan
	maxScanRows int  // the most rows that one statement scans
	isReadWhole bool // the caller wants every row, so the first step is as large as the others
}

var inboxLists = []List{
	{
		State:       "dead",
		scan:        scanFinished("dead"),
		maxScanRows: maxScanFinished,
		Filters:     "consumer topic tenant error group older from to",
	},
	{
		State:       "retrying",
		scan:        scanRetrying("accepted", scanFailureRecords),
		maxScanRows: maxScanUnfinished,
		Filters:     "consumer topic tenant error group from to",
	},
	{
		State:       "pending",
		scan:        scanUnfinished("accepted", alreadyDue),
		maxScanRows: maxScanUnfinished,
		Filters:     "consumer topic tenant error group from to",
	},
	{
		State:       "scheduled",
		scan:        chainScans(scanScheduled, scanRescheduled),
		maxScanRows: maxScanUnfinished,
		Filters:     "consumer topic tenant error group from to",
	},
	{
		State:       "running",
		scan:        scanUnfinished("leased", alreadyDue),
		maxScanRows: maxScanUnfinished,
		Filters:     "consumer topic tenant error group from to",
	},
	{
		State:       "processed",
		scan:        scanProcessed,
		maxScanRows: maxScanFinished,
		Filters:     "consumer tenant from to",
	},
	{
		State:       AnyState,
		scan:        scanAnyState,
		maxScanRows: SearchStep,
		Filters:     "consumer topic tenant error",
	},
}

var outboxLists = []List{
	{
		State:       "dead",
		scan:        scanFinished("dead"),
		maxScanRows: maxScanFinished,
		Filters:     "topic tenant error group older from to",
	},
	{
		State:       "retrying",
		scan:        scanRetrying("pending"),
		maxScanRows: maxScanUnfinished,
		Filters:     "topic tenant error group from to",
	},
	{
		State:       "pending",
		scan:        scanUnfinished("pending", alreadyDue),
		maxScanRows: maxScanUnfinished,
		Filters:     "topic tenant error group from to",
	},
	{
		State:       "scheduled",
		scan:        scanScheduled,
		maxScanRows: maxScanUnfinished,
		Filters:     "topic tenant error group from to",
	},
	{
		State:       "running",
		scan:        scanUnfinished("leased", alreadyDue),
		maxScanRows: maxScanUnfinished,
		Filters:     "topic tenant error group from to",
	},
	{
		State:       "published",
		scan:        scanFinished("forwarded"),
		maxScanRows: maxScanFinished,
		Filters:     "topic tenant error group older from to",
	},
	{
		State:       AnyState,
		scan:        scanAnyState,
		maxScanRows: SearchStep,
		Filters:     "topic tenant error",
	},
}

// List returns the list of a state, and reports whether the box has it.
func (b *Box) List(state string) (List, bool) {
	lists := inboxLists
	if b.outbox != nil {
		lists = outboxLists
	}

	i := slices.IndexFunc(lists, func(l List) bool { return l.State == state })
	if i < 0 {
		return List{}, false
	}
	return lists[i], true
}

// Scan scans l in steps of growing size. It passes the matching rows and the cursor of every step to the function
// each, until that returns false, the list ends, or s reaches a limit. The cursor is zero at the end of the list.
//
// The first step is small, because an unfiltered page needs no more. Later steps grow, so that a filter that
// rarely matches takes few queries. s may be nil.
func (b *Box) Scan(
	ctx context.Context, l List, f Filter, s *Search, each func(found []Row, end Cursor) (more bool, err error),
) error {
	const growth = 8

	f.storedOnly = s != nil
	rows := firstStepRows
	if l.isReadWhole {
		rows = l.maxScanRows
	}

	for {
		found, end, err := l.scan(ctx, b, f, s.reserveRows(rows))
		if err != nil {
			return err
		}

		found = slices.DeleteFunc(found, func(r Row) bool {
			// The saved original of an edited message is stored as processed or published, although it never was.
			// Only the list of all states shows it.
			hiddenOriginal := r.IsOriginal() && l.State != AnyState

			// The statements compare no tenant, and only a fixed part of an error group's pattern.
			return hiddenOriginal || f.excludesTenant(r) || f.excludesGroup(r)
		})

		found, end, err = s.keepMatches(ctx, found, end)
		if err != nil {
			return err
		}

		more, err := each(found, end)
		if err != nil {
			return err
		}
		if !more || end.IsZero() || s.hasReachedLimit() {
			return nil
		}

		f.After = end
		rows = min(growth*rows, l.maxScanRows)
	}
}

// Newest lists up to limit stored messages in any state whose numbers are less than below, highest number first. end is
// zero if no messages follow.
func (b *Box) Newest(ctx context.Context, below int64, limit int) (found []Row, end Cursor, err error) {
	return scanAnyState(ctx, b, Filter{After: Cursor{Seq: below}}, limit)
}

// GroupFailures groups the dead and retrying messages by their errors, like the stores' FailureGroups, which support no
// time range. It uses the scans of the lists, so that a group, its list and its actions agree on the range.
//
// Each scan examines up to limit rows from the start of its list. If one reaches that limit, the result is marked as
// incomplete. A listed row has only the time of its last failure, so a group's first failure is the earliest of those.
func (b *Box) GroupFailures(ctx context.Context, f Filter, limit int) (found inbox.Failures, err error) {
	// The outbox has no failure records. Its retrying messages take two scans: before and after their due time.
	scans := []listScan{scanFinished("dead"), scanFailureRecords}
	if b.outbox != nil {
		scans = []listScan{
			scanFinished("dead"),
			scanStoredRetries("pending", notYetDue),
			scanStoredRetries("pending", alreadyDue),
		}
	}

	f.After = Cursor{}
	var groups fingerprint.Groups
	for i, scan := range scans {
		rows, end, err := scan(ctx, b, f, limit)
		if err != nil {
			return found, err
		}

		dead := i == 0
		if !end.IsZero() { // the scan reached its limit
			if dead {
				found.MoreDead = true
			} else {
				found.MoreFailing = true
			}
		}

		for _, r := range rows {
			// At is the time of the failure for a dead message or a failure record. For any other row it is the due
			// time, which can be in the future, so it is limited to the time of the request.
			at := r.At
			if at.After(f.Range.Now) {
				at = f.Range.Now
			}

			groups.Add(fingerprint.Failure{
				Consumer:  r.Consumer(),
				Topic:     r.Topic,
				MessageID: r.MessageID,
				Error:     r.LastError,
				Seq:       r.Seq,
				Dead:      dead,
				First:     at,
				Last:      at,
			})
		}
	}

	found.Groups = groups.All()
	return found, nil
}
