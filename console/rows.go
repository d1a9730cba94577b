package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

const (
	// pageSize is the number of rows on one page of a list.
	pageSize = 50
	// pageScanTime limits how long a page scans for matching rows. The page then reports how far it
	// got.
	pageScanTime = 150 * time.Millisecond
	// briefSteps limits the scans for the first page of an unfiltered retrying or scheduled list.
	// After this many, the page is shown even if it is not full. That covers about 1,500 rows.
	briefSteps = 3
	// maxScanFinished is the most rows that one query scans in a list of finished messages, such as
	// dead or processed ones. maxScanUnfinished is the limit for unfinished messages. It is lower, because
	// it applies to each consumer separately. At 10,000 rows, PostgreSQL would compile the query with JIT.
	maxScanFinished   = 5_000
	maxScanUnfinished = 1_000
)

// listScan is one step in reading a list. It scans the given number of rows after the cursor of f and
// returns those that match f. end is the cursor for the next step, or zero at the end of the list.
type listScan func(c *console, ctx context.Context, b *box, f filter, rows int) (found []row, end cursor, err error)

// tab is the list of the messages in one state.
type tab struct {
	State, Label, When string // When is the heading of the time column
	scan               listScan
	maxScanRows        int    // the maximum rows that one statement scans
	filters            string // the supported filters, separated by spaces
	actions            []string
}

// Has reports whether the tab supports a filter.
func (t tab) Has(filter string) bool {
	if filter == "payload" || filter == "metadata" || filter == "ignore-case" {
		return t.scan != nil // every list of messages can be searched
	}
	return slices.Contains(strings.Fields(t.filters), filter)
}

// Time returns the time that the tab shows for a row.
func (t tab) Time(r row) time.Time {
	if t.State == "retrying" {
		return r.due()
	}
	return r.At
}

// TimePhrase names the time that the tab's time range applies to, as in "messages that became dead from ...".
func (t tab) TimePhrase() string {
	switch t.State {
	case "dead":
		return "that became dead"
	case "retrying", "failing":
		return "that last failed"
	case "processed", "published":
		return "that finished"
	}

	return "with a due time"
}

// reached describes the position at which a scan of the list stopped.
func (t tab) reached(end cursor) string {
	if t.State == anyState || end.at.Equal(endOfTime) { // a scan by number
		return fmt.Sprintf("message %d", end.seq)
	}
	return "messages dated " + utc(end.at)
}

// inFuture reports whether the list of a state has only messages that are not yet due.
func inFuture(state string) bool { return state == "scheduled" || state == "delayed" }

// tabs holds the tabs of the inbox and the outbox. The first tab is the default.
//
// The lists can overlap. A stored retry whose backoff has expired is both retrying and pending, and
// an inbox message can be both running and retrying. Canceled and erased messages are labeled in
// the processed and published lists. The URL selects a list, as in /inbox?state=retrying.
var tabs = map[string][]tab{
	"inbox": {
		{
			State:       "dead",
			Label:       "Dead",
			When:        "Dead since",
			scan:        scanFinished("dead"),
			maxScanRows: maxScanFinished,
			filters:     "consumer topic error group older from to",
			actions:     []string{"replay", "discard"},
		},
		{
			State:       "retrying",
			Label:       "Retrying",
			When:        "Retry due",
			scan:        scanRetrying("accepted", (*console).scanFailureRecords),
			maxScanRows: maxScanUnfinished,
			filters:     "consumer topic error group from to",
			actions:     []string{"retry", "give-up"},
		},
		{
			State:       "pending",
			Label:       "Pending",
			When:        "Due since",
			scan:        scanUnfinished("accepted", alreadyDue),
			maxScanRows: maxScanUnfinished,
			filters:     "consumer topic error group from to",
		},
		{
			State:       "scheduled",
			Label:       "Scheduled",
			When:        "Due",
			scan:        chainScans((*console).scanScheduled, (*console).scanRescheduled),
			maxScanRows: maxScanUnfinished,
			filters:     "consumer topic error group from to",
		},
		{
			State:       "running",
			Label:       "Running",
			When:        "Due since",
			scan:        scanUnfinished("leased", alreadyDue),
			maxScanRows: maxScanUnfinished,
			filters:     "consumer topic error group from to",
		},
		{
			State:       "processed",
			Label:       "Processed (24 h)",
			When:        "Finished",
			scan:        (*console).scanProcessed,
			maxScanRows: maxScanFinished,
			filters:     "consumer from to",
		},
	},
	"outbox": {
		{
			State:       "dead",
			Label:       "Dead",
			When:        "Dead since",
			scan:        scanFinished("dead"),
			maxScanRows: maxScanFinished,
			filters:     "topic error group older from to",
			actions:     []string{"replay", "discard"},
		},
		{
			State:       "retrying",
			Label:       "Retrying",
			When:        "Retry due",
			scan:        scanRetrying("pending"),
			maxScanRows: maxScanUnfinished,
			filters:     "topic error group from to",
			actions:     []string{"retry"},
		},
		{
			State:       "pending",
			Label:       "Pending",
			When:        "Due since",
			scan:        scanUnfinished("pending", alreadyDue),
			maxScanRows: maxScanUnfinished,
			filters:     "topic error group from to",
		},
		{
			State:       "scheduled",
			Label:       "Scheduled",
			When:        "Due",
			scan:        (*console).scanScheduled,
			maxScanRows: maxScanUnfinished,
			filters:     "topic error group from to",
			actions:     []string{"retry"},
		},
		{
			State:       "running",
			Label:       "Running",
			When:        "Due since",
			scan:        scanUnfinished("leased", alreadyDue),
			maxScanRows: maxScanUnfinished,
			filters:     "topic error group from to",
		},
		{
			State:       "published",
			Label:       "Published",
			When:        "Finished",
			scan:        scanFinished("forwarded"),
			maxScanRows: maxScanFinished,
			filters:     "topic error group older from to",
		},
	},
}

// formerTabs holds lists that earlier releases had, so that old bookmarks and forms still work.
// Such a list appears in the tab bar only while the user is viewing it.
//
// "failing" has the inbox messages that have a recorded failure and are neither processed nor dead.
// "delayed" has the scheduled and retrying messages that are not yet due, except those that the
// broker will redeliver.
var formerTabs = map[string][]tab{
	"inbox": {
		{
			State:       "failing",
			Label:       "Retrying, by last failure",
			When:        "Last failure",
			scan:        (*console).scanFailureRecords,
			maxScanRows: maxScanFinished,
			filters:     "consumer topic error group older from to",
		},
		{
			State:       "delayed",
			Label:       "Scheduled and retrying",
			When:        "Due",
			scan:        scanUnfinished("accepted", notYetDue),
			maxScanRows: maxScanUnfinished,
			filters:     "consumer topic error group from to",
			actions:     []string{"retry", "give-up"},
		},
	},
	"outbox": {
		{
			State:       "delayed",
			Label:       "Scheduled and retrying",
			When:        "Due",
			scan:        scanUnfinished("pending", notYetDue),
			maxScanRows: maxScanUnfinished,
			filters:     "topic error group from to",
			actions:     []string{"retry"},
		},
	},
}

// stateAliases maps the state names of earlier releases, and states without a tab, to their lists.
var stateAliases = map[string]string{
	"waiting": "pending",
	"handled": "processed",
	"blocked": "pending",
	"paused":  "pending",
}

// tabOf returns the list of a state, and reports whether the state exists. It ignores letter case.
func tabOf(b *box, state string) (tab, bool) {
	state = strings.ToLower(state)
	state = cmp.Or(stateAliases[state], state)
	all := slices.Concat(tabs[b.name], formerTabs[b.name], []tab{anyTabs[b.name]})
	i := slices.IndexFunc(all, func(t tab) bool { return t.State == state })
	if i < 0 {
		return all[0], state == ""
	}
	return all[i], true
}

// tabsWith returns the standard tabs, plus t if it is not one of them. A search adds "Any state".
func tabsWith(b *box, t tab, f filter) []tab {
	all := tabs[b.name]
	if f.Search.Active() {
		all = append(slices.Clip(all), anyTabs[b.name])
	}
	if !slices.ContainsFunc(all, func(other tab) bool { return other.State == t.State }) {
		return append(slices.Clip(all), t)
	}
	return all
}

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
func (f filter) errorSubstring() string { return cmp.Or(f.Error, fingerprint.Literal(f.Group)) }

// scanFinished returns the scan of the messages whose state column has the value state, which is
// "dead", "processed" or "forwarded". The messages that finished last come first.
func scanFinished(state string) listScan {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		from := f.startCursor(f.period.descendingStart())
		found, end, err := b.list(ctx, b.name+"_finished",
			state, f.Consumer, f.Topic, f.errorSubstring(), f.older.Microseconds(),
			from.at.UnixMicro(), from.seq, rows)
		return f.period.descending(found, end, err)
	}
}

// The values of the parameter later of the scans of unfinished messages.
const (
	notYetDue  = true
	alreadyDue = false
)

// scanUnfinished returns the scan of the messages whose state column has the value state, in order of
// their due time. An unclaimed message has the value "accepted" in the inbox, and "pending" in the
// outbox. A claimed message has "leased".
func scanUnfinished(state string, later bool) listScan {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		from := f.startCursor(f.period.from)
		found, end, err := b.list(ctx, b.name+"_open",
			state, f.Consumer, f.Topic, f.errorSubstring(), later,
			from.at.UnixMicro(), from.seq, rows, rowformat.RetrySuffix)
		return f.period.ascending(found, end, err)
	}
}

// scanScheduled scans the messages that are not yet due and have not failed, except those from a broker.
func (c *console) scanScheduled(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	found, end, err := b.scanNotYetDue(ctx, f, rows)
	if err != nil {
		return nil, cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.isRetrying() || rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanRescheduled scans the scheduled messages that came from a broker. They are listed last, because
// finding them may mean skipping many retrying messages.
func (c *console) scanRescheduled(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	scan := scanUnfinished("accepted", notYetDue)
	found, end, err := scan(c, ctx, b, f, rows)
	if err != nil {
		return nil, cursor{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.isRetrying() || !rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// scanNotYetDue scans the stored messages that are not yet due. It omits inbox messages that came from a
// broker and await a retry, unless a custom dialect uses the console.sql of an earlier release.
func (b *box) scanNotYetDue(ctx context.Context, f filter, rows int) ([]row, cursor, error) {
	state := "accepted"
	suffix := "" // makes inbox_open skip the retry queues
	if b.name == "outbox" {
		state = "pending"
		suffix = rowformat.RetrySuffix // outbox_open requires a suffix
	}

	from := f.startCursor(f.period.from)
	found, end, err := b.list(ctx, b.name+"_open",
		state, f.Consumer, f.Topic, f.errorSubstring(), notYetDue,
		from.at.UnixMicro(), from.seq, rows, suffix)
	return f.period.ascending(found, end, err)
}

// scanRetrying returns the scan that lists retrying messages. No index covers all of them, so it reads
// these sources in order:
//
//  1. Inbox only: the table of failed deliveries, which covers nearly all retrying messages. The
//     caller passes this scan as the parameter first.
//  2. The remaining failed messages in the message table that are not yet due.
//  3. Those that are already due. They come last, because finding them may mean skipping a large
//     backlog of pending messages.
func scanRetrying(state string, first ...listScan) listScan {
	return chainScans(append(first, scanStoredRetries(state, notYetDue), scanStoredRetries(state, alreadyDue))...)
}

// scanStoredRetries returns the scan of the failed messages that have no failure record. later selects
// those that are not yet due, instead of those that are.
func scanStoredRetries(state string, later bool) listScan {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
		dueTimes, canMatch := f.period.dueTimes()
		skipped := f.skipDue && !later
		if !canMatch || skipped {
			return nil, cursor{}, nil
		}
		f.period = dueTimes

		scan := scanUnfinished(state, later)
		found, end, err := scan(c, ctx, b, f, rows)
		if err != nil {
			return nil, cursor{}, err
		}

		found = slices.DeleteFunc(found, func(r row) bool { return r.hasFailureRecord || !r.isRetrying() })
		return found, end, nil
	}
}

// chainScans returns a scan that runs parts one after another. The cursor records the current part.
func chainScans(parts ...listScan) listScan {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) (all []row, _ cursor, _ error) {
		firstPart := f.after.part // from a URL, so it can be out of range
		f.after.part = 0

		for part := firstPart; part >= 0 && part < len(parts); part++ {
			found, end, err := parts[part](c, ctx, b, f, rows)
			if err != nil {
				return nil, cursor{}, err
			}

			for _, r := range found {
				r.part = part
				all = append(all, r)
			}

			if !end.isZero() {
				end.part = part
				return all, end, nil
			}

			f.after = cursor{} // the next part starts at its beginning
		}

		return all, cursor{}, nil
	}
}

// scanFailureRecords scans the inbox's table of failed deliveries, latest failure first.
func (c *console) scanFailureRecords(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	from := f.startCursor(f.period.descendingStart())
	found, end, err := b.list(ctx, "inbox_failed",
		f.Consumer, f.Topic, f.errorSubstring(), f.older.Microseconds(),
		from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.period.descending(found, end, err)
}

// scanProcessed scans the inbox rows of the messages that were processed in the last 24 hours, latest
// first.
func (c *console) scanProcessed(ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
	// Inbox rows have no content, so a search scans the stored messages of the same period.
	if f.Search.Active() {
		if dayAgo := f.period.now.Add(-24 * time.Hour); f.period.from.Before(dayAgo) {
			f.period.from = dayAgo
		}
		scan := scanFinished("processed")
		return scan(c, ctx, b, f, rows)
	}

	from := f.startCursor(f.period.descendingStart())
	found, end, err := b.list(ctx, "inbox_handled", f.Consumer, from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.period.descending(found, end, err)
}

// walk scans a list in steps of growing size. It passes the matching rows and the cursor of every
// step to the callback, until that returns false or s reaches a limit.
func (c *console) walk(
	ctx context.Context, b *box, t tab, f filter, s *searcher,
	each func(found []row, end cursor) (more bool, err error),
) error {
	const growth = 8

	// The first step reads one row more than a page holds, which shows whether another page follows.
	for rows := pageSize + 1; ; rows = min(growth*rows, t.maxScanRows) {
		found, end, err := t.scan(c, ctx, b, f, s.reserve(rows))
		if err != nil {
			return err
		}

		// The statements compare only a fixed part of an error group's pattern, so compare the rest here.
		found = slices.DeleteFunc(found, func(r row) bool {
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
		if !more || end.isZero() || s.exhausted() {
			return nil
		}

		f.after = end
	}
}

// page is one page of a list.
type page struct {
	Rows    []row
	Next    string // the cursor of the next page, if any
	Reached string // how far the scan got, if it stopped before the page was full

	Reordered bool // the best matches of a search were moved to the top
}

func (c *console) readPage(ctx context.Context, b *box, t tab, f filter, s *searcher) (p page, err error) {
	began := time.Now()
	steps := 0

	// The retrying and scheduled lists must read and skip rows in other states, even without a
	// filter. Users often leave the first page open with auto-refresh, so limit its queries.
	skipsRows := t.State == "retrying" || t.State == "scheduled"
	brief := skipsRows && !f.HasConditions() && !f.Continued()

	err = c.walk(ctx, b, t, f, s, func(found []row, end cursor) (bool, error) {
		p = page{Rows: append(p.Rows, found...)} // clears the previous step's Next and Reached
		if t.State == "retrying" {
			p.Rows = mergeDuplicates(p.Rows)
		}

		if len(p.Rows) > pageSize {
			p.Rows = p.Rows[:pageSize]
			p.Next = p.Rows[pageSize-1].cursor().String()
			return false, nil
		}

		if !end.isZero() {
			p.Next = end.String()
			p.Reached = t.reached(end)
		}

		steps++
		if s != nil { // a search has its own limits
			return true, nil
		}

		hasStepsLeft := !brief || steps < briefSteps
		return time.Since(began) < pageScanTime && hasStepsLeft, nil
	})

	p.Reordered = wholeWordsFirst(p.Rows)
	return p, err
}

// mergeDuplicates removes duplicates from a retrying list, whose scans can find a message twice. It keeps
// the first row. If that row has no message number, it copies the number and due time from the
// duplicate.
func mergeDuplicates(rows []row) (unique []row) {
	type identity struct{ consumerOrTopic, messageID string }

	index := map[identity]int{}
	for _, r := range rows {
		key := identity{consumerOrTopic: cmp.Or(r.Consumer(), r.Topic), messageID: r.MessageID}
		i, seen := index[key]
		if !seen {
			index[key] = len(unique)
			unique = append(unique, r)
			continue
		}

		if unique[i].Seq == 0 {
			unique[i].Seq = r.Seq
			unique[i].Until = r.due() // a failure record has its due time in Until
		}
	}

	return unique
}

// cursor returns the cursor that continues the list after r.
func (r row) cursor() cursor {
	if r.Seq != 0 && r.State != failureRecord {
		return cursor{at: r.At, seq: r.Seq, part: r.part}
	}
	return cursor{at: r.At, consumer: r.Queue, id: r.MessageID}
}

// decodeOriginal decodes a row that holds the saved original of an edited message. owner is the consumer or
// topic, who is the user who made the edit, and text is the last error before the edit. For any
// other row, copied is false.
func (r row) decodeOriginal() (owner, who, text string, copied bool) {
	name := cmp.Or(r.Queue, r.Topic)
	if r.State != "processed" && r.State != "forwarded" {
		return name, "", r.LastError, false
	}
	return rowformat.ParseOriginal(name, r.LastError)
}

// Consumer returns the message's consumer, or "" for an outbox message.
func (r row) Consumer() string {
	if r.Queue == "" {
		return ""
	}
	owner, _, _, _ := r.decodeOriginal()
	return rowformat.Consumer(owner)
}

// TopicName returns the message's topic, without the suffix that marks an original in the outbox.
func (r row) TopicName() string {
	if r.Queue != "" {
		return r.Topic
	}
	topic, _, _, _ := r.decodeOriginal()
	return topic
}

// IsOriginal reports whether the row is the original of an edited message.
func (r row) IsOriginal() bool {
	_, _, _, copied := r.decodeOriginal()
	return copied
}

// Text returns the last error. For the original of an edited message, it also names the editor.
func (r row) Text() string {
	if _, who, text, copied := r.decodeOriginal(); copied {
		return fmt.Sprintf("edited by %s; last error before the edit: %s", editorName(who), text)
	}
	return msgstate.DisplayError(r.LastError)
}
