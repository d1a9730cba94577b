package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
)

// This file reads the lists of messages. Each statement examines a limited number of rows, whether or
// not they match the filter, and reports where it stopped. scanInSteps repeats it from there, so the cost of
// a statement does not depend on the size of the table. console.sql documents the statements' arguments.
//
// A scan's rows parameter is the number of rows to examine.
//
// A failure record is a row in the inbox's table of failed deliveries. It can exist without a stored message, if the
// broker redelivers the message. An inbox message from a broker that is stored for later is in its consumer's retry
// queue, whose name ends in rowformat.RetrySuffix.

const (
	// pageSize is the number of rows on one page of a list.
	pageSize = 50
	// pageScanTimeLimit limits how long a page scans for matching rows. The page then reports how far it
	// got.
	pageScanTimeLimit = 150 * time.Millisecond
	// maxFirstPageSteps limits the scans for the first page of an unfiltered retrying or scheduled list.
	// After this many, the page is shown even if it is not full. That covers about 1,500 rows.
	maxFirstPageSteps = 3
	// maxScanFinished is the most rows that one query scans in a list of finished messages, such as
	// dead or processed ones. maxScanUnfinished is the limit for unfinished messages. It is lower, because
	// it applies to each consumer separately. At 10,000 rows, PostgreSQL would compile the query with JIT.
	maxScanFinished   = 5_000
	maxScanUnfinished = 1_000
)

// listScan is one step in reading a list. It scans the given number of rows after the cursor of f and
// returns those that match f. end is the cursor for the next step, or zero at the end of the list.
type listScan func(c *console, ctx context.Context, b *box, f filter, rows int) (found []row, end cursor, err error)

// endOfTime is the initial cursor time of a descending list. An ascending list starts at the zero time.
var endOfTime = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// startCursor returns the filter's pagination cursor. If there is none, it returns a cursor positioned at
// first, the start time of the list.
func (f filter) startCursor(first time.Time) cursor {
	if f.after.isZero() {
		return cursor{at: first}
	}
	return f.after
}

// errorSubstring returns the substring that a query looks for in a message's last error. It is f.Error if
// that is set. Otherwise it is the longest fixed text in f.Group, an error pattern with
// placeholders for numbers and IDs.
//
// The substring only narrows the query. scanInSteps compares the whole pattern afterward.
func (f filter) errorSubstring() string { return cmp.Or(f.Error, fingerprint.Literal(f.Group)) }

// scanFinished returns the scan of the messages whose state column has the value state, which is
// "dead", "processed" or "forwarded". The last two include the canceled messages. The messages that finished last
// come first.
func scanFinished(state string) listScan {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		from := f.startCursor(f.timeRange.descendingStart())
		found, end, err := b.queryList(ctx, b.name+"_finished",
			state, f.Consumer, f.Topic, f.errorSubstring(), f.minAge.Microseconds(),
			from.at.UnixMicro(), from.seq, rows)
		return f.timeRange.limitDescending(found, end, err)
	}
}

// The values of the parameter dueInFuture of the scans of unfinished messages.
const (
	notYetDue  = true
	alreadyDue = false
)

// scanUnfinished returns the scan of the messages whose state column has the value state, in order of their due time.
// An unclaimed message has the value "accepted" in the inbox, and "pending" in the outbox. A claimed message has
// "leased".
//
// For unclaimed messages, dueInFuture selects those that are not yet due, instead of those that are. The statement
// ignores it for claimed ones. Passing RetrySuffix makes the statement include the retry queues.
func scanUnfinished(state string, dueInFuture bool) listScan {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		from := f.startCursor(f.timeRange.from)
		found, end, err := b.queryList(ctx, b.name+"_open",
			state, f.Consumer, f.Topic, f.errorSubstring(), dueInFuture,
			from.at.UnixMicro(), from.seq, rows, rowformat.RetrySuffix)
		return f.timeRange.limitAscending(found, end, err)
	}
}

// scanScheduled scans the messages that are not yet due and have not failed. It omits those in a retry queue, which
// scanRescheduled lists.
func (c *console) scanScheduled(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	found, end, err := b.scanNotYetDue(ctx, f, rows)
	if err != nil {
		return nil, cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.isRetrying() || rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanRescheduled scans the scheduled messages that scanScheduled omits: those in a retry queue that have not
// failed. They are listed last, because finding them may mean skipping many retrying messages.
func (c *console) scanRescheduled(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	scan := scanUnfinished("accepted", notYetDue)
	found, end, err := scan(c, ctx, b, f, rows)
	if err != nil {
		return nil, cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.isRetrying() || !rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanNotYetDue scans the stored messages that are not yet due, except those in the inbox's retry queues.
func (b *box) scanNotYetDue(ctx context.Context, f filter, rows int) ([]row, cursor, error) {
	state := "accepted"
	suffix := "" // makes inbox_open skip the retry queues
	if b.name == "outbox" {
		state = "pending"
		suffix = rowformat.RetrySuffix // the outbox has no retry queues, but outbox_open omits rows if this is empty
	}

	from := f.startCursor(f.timeRange.from)
	found, end, err := b.queryList(ctx, b.name+"_open",
		state, f.Consumer, f.Topic, f.errorSubstring(), notYetDue,
		from.at.UnixMicro(), from.seq, rows, suffix)
	return f.timeRange.limitAscending(found, end, err)
}

// scanRetrying returns the scan that lists retrying messages. state is the stored state of an unclaimed message. No
// index covers all retrying messages, so the scan reads these sources in order:
//
//  1. Inbox only: the table of failed deliveries, which covers nearly all retrying messages. The
//     caller passes this scan as the parameter first.
//  2. The remaining failed messages in the message table that are not yet due.
//  3. Those that are already due. They come last, because finding them may mean skipping a large
//     backlog of pending messages.
func scanRetrying(state string, first ...listScan) listScan {
	return chainScans(append(first, scanStoredRetries(state, notYetDue), scanStoredRetries(state, alreadyDue))...)
}

// scanStoredRetries returns the scan of the failed messages that have no failure record; scanFailureRecords lists
// the others. state is the stored state of an unclaimed message. dueInFuture selects the messages that are not
// yet due, instead of those that are.
func scanStoredRetries(state string, dueInFuture bool) listScan {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		// The time range refers to the last failure, but these rows have only a due time, so the range is converted.
		// The scan is unnecessary if no due time can match, or if "Retry now" has set skipsDueMessages and these rows
		// are already due.
		dueTimes, canMatch := f.timeRange.dueTimes()
		skipped := f.skipsDueMessages && !dueInFuture
		if !canMatch || skipped {
			return nil, cursor{}, nil
		}
		f.timeRange = dueTimes

		scan := scanUnfinished(state, dueInFuture)
		found, end, err := scan(c, ctx, b, f, rows)
		if err != nil {
			return nil, cursor{}, err
		}

		found = slices.DeleteFunc(found, func(r row) bool { return r.hasFailureRecord || !r.isRetrying() })
		return found, end, nil
	}
}

// chainScans returns a scan that runs parts one after another. The cursor records the current part.
//
// A step continues with the next part whenever one ends, and gives each part the full row limit. It records the part
// in each row too, so that a cursor can also be made from a row.
func chainScans(parts ...listScan) listScan {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) (all []row, _ cursor, _ error) {
		firstPart := f.after.scanIndex // from a URL, so it can be out of range
		f.after.scanIndex = 0

		for part := firstPart; part >= 0 && part < len(parts); part++ {
			found, end, err := parts[part](c, ctx, b, f, rows)
			if err != nil {
				return nil, cursor{}, err
			}

			for _, r := range found {
				r.scanIndex = part
				all = append(all, r)
			}

			if !end.isZero() {
				end.scanIndex = part
				return all, end, nil
			}

			f.after = cursor{} // the next part starts at its beginning
		}

		return all, cursor{}, nil
	}
}

// scanFailureRecords scans the inbox's table of failed deliveries, latest failure first.
func (c *console) scanFailureRecords(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	from := f.startCursor(f.timeRange.descendingStart())
	found, end, err := b.queryList(ctx, "inbox_failed",
		f.Consumer, f.Topic, f.errorSubstring(), f.minAge.Microseconds(),
		from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.timeRange.limitDescending(found, end, err)
}

// scanProcessed scans the inbox rows of the messages that were processed in the last 24 hours, latest
// first.
func (c *console) scanProcessed(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	// Inbox rows have no content, so a search scans the stored messages of the same period.
	if f.Search.Active() {
		if dayAgo := f.timeRange.now.Add(-24 * time.Hour); f.timeRange.from.Before(dayAgo) {
			f.timeRange.from = dayAgo
		}
		scan := scanFinished("processed")
		return scan(c, ctx, b, f, rows)
	}

	from := f.startCursor(f.timeRange.descendingStart())
	found, end, err := b.queryList(ctx, "inbox_handled", f.Consumer, from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.timeRange.limitDescending(found, end, err)
}

// scanInSteps scans a list in steps of growing size. It passes the matching rows and the cursor of every
// step to the callback, until that returns false or s reaches a limit.
//
// The first step is small, because an unfiltered page needs no more. Later steps grow, so that a filter that
// rarely matches takes few queries. s applies the search of payloads and metadata, and may be nil.
func (c *console) scanInSteps(
	ctx context.Context, b *box, t tab, f filter, s *searcher,
	each func(found []row, end cursor) (more bool, err error),
) error {
	const growth = 8

	// The first step reads one row more than a page holds, which shows whether another page follows.
	for rows := pageSize + 1; ; rows = min(growth*rows, t.maxScanRows) {
		found, end, err := t.scan(c, ctx, b, f, s.reserveRows(rows))
		if err != nil {
			return err
		}

		// The statements compare only a fixed part of an error group's pattern, so compare the rest here.
		found = slices.DeleteFunc(found, func(r row) bool {
			// The saved original of an edited message is stored as processed or published, although it never was.
			// Only the list of all states shows it.
			hiddenOriginal := r.IsOriginal() && t.State != anyState
			return hiddenOriginal || (f.Group != "" && !fingerprint.Matches(f.Group, r.LastError))
		})

		found, end, err = s.keepMatches(ctx, found, end)
		if err != nil {
			return err
		}

		more, err := each(found, end)
		if err != nil {
			return err
		}
		if !more || end.isZero() || s.hasReachedLimit() {
			return nil
		}

		f.after = end
	}
}
