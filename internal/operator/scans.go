package operator

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file reads the lists of messages. Each statement examines a limited number of rows, whether or
// not they match the filter, and reports where it stopped. Box.Scan repeats it from there, so the cost of
// a statement does not depend on the size of the table. console.sql documents the statements' arguments.
//
// A scan's rows parameter is the number of rows to examine.
//
// A failure record is a row in the inbox's table of failed deliveries. It can exist without a stored message, if the
// broker redelivers the message. An inbox message from a broker that is stored for later is in its consumer's retry
// queue, whose name ends in rowformat.RetrySuffix.

// listScan is one step in reading a list. It scans the given number of rows after the cursor of f and
// returns those that match f. end is the cursor for the next step, or zero at the end of the list.
type listScan func(ctx context.Context, b *Box, f Filter, rows int) (found []Row, end Cursor, err error)

// endOfTime is the initial cursor time of a descending list. An ascending list starts at the zero time.
var endOfTime = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// startCursor returns the filter's pagination cursor. If there is none, it returns a cursor positioned at
// first, the start time of the list.
func (f Filter) startCursor(first time.Time) Cursor {
	if f.After.IsZero() {
		return Cursor{At: first}
	}
	return f.After
}

// scanFinished returns the scan of the messages whose state column has the value state, which is
// "dead", "processed" or "forwarded". The last two include the canceled messages. The messages that finished last
// come first.
func scanFinished(state string) listScan {
	return func(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
		from := f.startCursor(f.Range.descendingStart())
		found, end, err := b.queryList(ctx, "list_"+b.name+"_finished",
			state, f.Consumer, f.Topic, f.errorSubstring(), f.MinAge.Microseconds(),
			from.At.UnixMicro(), from.Seq, rows)
		return f.Range.limitDescending(found, end, err)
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
	return func(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
		from := f.startCursor(f.Range.From)
		found, end, err := b.queryList(ctx, "list_"+b.name+"_unfinished",
			state, f.Consumer, f.Topic, f.errorSubstring(), dueInFuture,
			from.At.UnixMicro(), from.Seq, rows, rowformat.RetrySuffix)
		return f.Range.limitAscending(found, end, err)
	}
}

// scanScheduled scans the messages that are not yet due and have not failed. It omits those in a retry queue, which
// scanRescheduled lists.
func scanScheduled(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
	found, end, err := b.scanNotYetDue(ctx, f, rows)
	if err != nil {
		return nil, Cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r Row) bool { return r.isRetrying() || rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanRescheduled scans the scheduled messages that scanScheduled omits: those in a retry queue that have not
// failed. They are listed last, because finding them may mean skipping many retrying messages.
func scanRescheduled(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
	scan := scanUnfinished("accepted", notYetDue)
	found, end, err := scan(ctx, b, f, rows)
	if err != nil {
		return nil, Cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r Row) bool { return r.isRetrying() || !rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanNotYetDue scans the stored messages that are not yet due, except those in the inbox's retry queues.
func (b *Box) scanNotYetDue(ctx context.Context, f Filter, rows int) ([]Row, Cursor, error) {
	state := "accepted"
	suffix := "" // makes list_inbox_unfinished skip the retry queues
	if b.name == "outbox" {
		state = "pending"
		suffix = rowformat.RetrySuffix // the outbox has no retry queues, but list_outbox_unfinished omits rows if this is empty
	}

	from := f.startCursor(f.Range.From)
	found, end, err := b.queryList(ctx, "list_"+b.name+"_unfinished",
		state, f.Consumer, f.Topic, f.errorSubstring(), notYetDue,
		from.At.UnixMicro(), from.Seq, rows, suffix)
	return f.Range.limitAscending(found, end, err)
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
	return func(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
		// The time range refers to the last failure, but these rows have only a due time, so the range is converted.
		// The scan is unnecessary if no due time can match, or if "Retry now" has set skipsDueMessages and these rows
		// are already due.
		dueTimes, canMatch := f.Range.dueTimes()
		skipped := f.skipsDueMessages && !dueInFuture
		if !canMatch || skipped {
			return nil, Cursor{}, nil
		}
		f.Range = dueTimes

		scan := scanUnfinished(state, dueInFuture)
		found, end, err := scan(ctx, b, f, rows)
		if err != nil {
			return nil, Cursor{}, err
		}

		found = slices.DeleteFunc(found, func(r Row) bool { return r.hasFailureRecord || !r.isRetrying() })
		return found, end, nil
	}
}

// chainScans returns a scan that runs parts one after another. The cursor records the current part.
//
// A step continues with the next part whenever one ends, and gives each part the full row limit. It records the part
// in each row too, so that a cursor can also be made from a row.
func chainScans(parts ...listScan) listScan {
	return func(ctx context.Context, b *Box, f Filter, rows int) (all []Row, _ Cursor, _ error) {
		firstPart := f.After.scanIndex // from a URL, so it can be out of range
		f.After.scanIndex = 0

		for part := firstPart; part >= 0 && part < len(parts); part++ {
			found, end, err := parts[part](ctx, b, f, rows)
			if err != nil {
				return nil, Cursor{}, err
			}

			for _, r := range found {
				r.scanIndex = part
				all = append(all, r)
			}

			if !end.IsZero() {
				end.scanIndex = part
				return all, end, nil
			}

			f.After = Cursor{} // the next part starts at its beginning
		}

		return all, Cursor{}, nil
	}
}

// scanFailureRecords scans the inbox's table of failed deliveries, latest failure first.
func scanFailureRecords(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
	from := f.startCursor(f.Range.descendingStart())
	found, end, err := b.queryList(ctx, "list_inbox_failing",
		f.Consumer, f.Topic, f.errorSubstring(), f.MinAge.Microseconds(),
		from.At.UnixMicro(), from.consumer, from.id, rows)
	return f.Range.limitDescending(found, end, err)
}

// scanProcessed scans the inbox rows of the messages that were processed in the last 24 hours, latest
// first.
func scanProcessed(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
	// Inbox rows have no content, so a search scans the stored messages of the same period.
	if f.storedOnly {
		if dayAgo := f.Range.Now.Add(-24 * time.Hour); f.Range.From.Before(dayAgo) {
			f.Range.From = dayAgo
		}
		scan := scanFinished("processed")
		return scan(ctx, b, f, rows)
	}

	from := f.startCursor(f.Range.descendingStart())
	found, end, err := b.queryList(ctx, "list_inbox_processed", f.Consumer, from.At.UnixMicro(), from.consumer, from.id, rows)
	return f.Range.limitDescending(found, end, err)
}

// scanAnyState scans the stored messages in any state, highest number first. It examines up to limit messages below
// the number in the cursor of f, and returns those that match f. end is zero if no messages follow.
func scanAnyState(ctx context.Context, b *Box, f Filter, limit int) (found []Row, end Cursor, _ error) {
	listed, err := b.contents.Newest(ctx, cmp.Or(f.After.Seq, math.MaxInt64), limit)
	if err != nil {
		return nil, Cursor{}, err
	}

	for _, stored := range listed {
		r := Row{Row: stored}

		// The original of an edited message never finished, so the list shows no time for it.
		if r.IsOriginal() {
			r.At = time.Time{}
		}
		found = append(found, r)
	}

	// If the query has reached its limit, more rows may follow. The next scan must continue after all examined rows, so
	// the cursor is taken before the filters remove any.
	if len(found) == limit {
		end = found[limit-1].Cursor()
	}

	return slices.DeleteFunc(found, f.excludes), end, nil
}
