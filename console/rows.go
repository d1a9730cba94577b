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
	// lookTime limits how long a page scans for matching rows. The page then reports how far it
	// got.
	lookTime = 150 * time.Millisecond
	// briefSteps limits the scans for the first page of an unfiltered retrying or scheduled list.
	// After this many, the page is shown even if it is not full. That covers about 1,500 rows.
	briefSteps = 3
	// mostFinished is the most rows that one query scans in a list of finished messages, such as
	// dead or processed ones. mostOpen is the limit for unfinished messages. It is lower, because
	// it applies to each consumer separately. At 10,000 rows, PostgreSQL would compile the query with JIT.
	mostFinished = 5_000
	mostOpen     = 1_000
)

// look is one step in reading a list. It scans the given number of rows after the cursor of f and
// returns those that match f. end is the cursor for the next step, or zero at the end of the list.
type look func(c *console, ctx context.Context, b *box, f filter, rows int) (found []row, end place, err error)

// tab is the list of the messages in one state.
type tab struct {
	State, Label, When string // When is the heading of the time column
	look               look
	most               int    // the maximum rows that one statement scans
	filters            string // the supported filters, separated by spaces
	actions            []string
}

// Has reports whether the tab supports a filter.
func (t tab) Has(filter string) bool {
	if filter == "payload" || filter == "metadata" || filter == "ignore-case" {
		return t.look != nil // every list of messages can be searched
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

// Timed names the time that the tab's time range applies to, as in "messages that became dead from ...".
func (t tab) Timed() string {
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
func (t tab) reached(end place) string {
	if t.State == anyState || end.at.Equal(latest) { // a scan by number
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
			State:   "dead",
			Label:   "Dead",
			When:    "Dead since",
			look:    finished("dead"),
			most:    mostFinished,
			filters: "consumer topic error group older from to",
			actions: []string{"replay", "discard"},
		},
		{
			State:   "retrying",
			Label:   "Retrying",
			When:    "Retry due",
			look:    retrying("accepted", (*console).failing),
			most:    mostOpen,
			filters: "consumer topic error group from to",
			actions: []string{"retry", "give-up"},
		},
		{
			State:   "pending",
			Label:   "Pending",
			When:    "Due since",
			look:    open("accepted", alreadyDue),
			most:    mostOpen,
			filters: "consumer topic error group from to",
		},
		{
			State:   "scheduled",
			Label:   "Scheduled",
			When:    "Due",
			look:    chain((*console).scheduled, (*console).rescheduled),
			most:    mostOpen,
			filters: "consumer topic error group from to",
		},
		{
			State:   "running",
			Label:   "Running",
			When:    "Due since",
			look:    open("leased", alreadyDue),
			most:    mostOpen,
			filters: "consumer topic error group from to",
		},
		{
			State:   "processed",
			Label:   "Processed (24 h)",
			When:    "Finished",
			look:    (*console).handled,
			most:    mostFinished,
			filters: "consumer from to",
		},
	},
	"outbox": {
		{
			State:   "dead",
			Label:   "Dead",
			When:    "Dead since",
			look:    finished("dead"),
			most:    mostFinished,
			filters: "topic error group older from to",
			actions: []string{"replay", "discard"},
		},
		{
			State:   "retrying",
			Label:   "Retrying",
			When:    "Retry due",
			look:    retrying("pending"),
			most:    mostOpen,
			filters: "topic error group from to",
			actions: []string{"retry"},
		},
		{
			State:   "pending",
			Label:   "Pending",
			When:    "Due since",
			look:    open("pending", alreadyDue),
			most:    mostOpen,
			filters: "topic error group from to",
		},
		{
			State:   "scheduled",
			Label:   "Scheduled",
			When:    "Due",
			look:    (*console).scheduled,
			most:    mostOpen,
			filters: "topic error group from to",
			actions: []string{"retry"},
		},
		{
			State:   "running",
			Label:   "Running",
			When:    "Due since",
			look:    open("leased", alreadyDue),
			most:    mostOpen,
			filters: "topic error group from to",
		},
		{
			State:   "published",
			Label:   "Published",
			When:    "Finished",
			look:    finished("forwarded"),
			most:    mostFinished,
			filters: "topic error group older from to",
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
			State:   "failing",
			Label:   "Retrying, by last failure",
			When:    "Last failure",
			look:    (*console).failing,
			most:    mostFinished,
			filters: "consumer topic error group older from to",
		},
		{
			State:   "delayed",
			Label:   "Scheduled and retrying",
			When:    "Due",
			look:    open("accepted", notYetDue),
			most:    mostOpen,
			filters: "consumer topic error group from to",
			actions: []string{"retry", "give-up"},
		},
	},
	"outbox": {
		{
			State:   "delayed",
			Label:   "Scheduled and retrying",
			When:    "Due",
			look:    open("pending", notYetDue),
			most:    mostOpen,
			filters: "topic error group from to",
			actions: []string{"retry"},
		},
	},
}

// renamed maps the state names of earlier releases, and states without a tab, to their lists.
var renamed = map[string]string{
	"waiting": "pending",
	"handled": "processed",
	"blocked": "pending",
	"paused":  "pending",
}

// tabOf returns the list of a state, and reports whether the state exists. It ignores letter case.
func tabOf(b *box, state string) (tab, bool) {
	state = strings.ToLower(state)
	state = cmp.Or(renamed[state], state)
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

// latest is the initial cursor time of a descending list. An ascending list starts at the zero time.
var latest = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// from returns the filter's pagination cursor. If there is none, it returns a cursor positioned at
// first, the start time of the list.
func (f filter) from(first time.Time) place {
	if f.after.isZero() {
		return place{at: first}
	}
	return f.after
}

// part returns the substring that a query looks for in a message's last error. It is f.Error if
// that is set. Otherwise it is the longest fixed text in f.Group, an error pattern with
// placeholders for numbers and IDs.
func (f filter) part() string { return cmp.Or(f.Error, fingerprint.Literal(f.Group)) }

// scanFinished returns the scan of the messages whose state column has the value state, which is
// "dead", "processed" or "forwarded". The messages that finished last come first.
func finished(state string) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(f.period.top())
		found, end, err := b.list(ctx, b.name+"_finished",
			state, f.Consumer, f.Topic, f.part(), f.older.Microseconds(),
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
func open(state string, later bool) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(f.period.from)
		found, end, err := b.list(ctx, b.name+"_open",
			state, f.Consumer, f.Topic, f.part(), later,
			from.at.UnixMicro(), from.seq, rows, rowformat.RetrySuffix)
		return f.period.ascending(found, end, err)
	}
}

// scheduled scans the messages that are not yet due and have not failed, except those from a broker.
func (c *console) scheduled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	found, end, err := b.delayed(ctx, f, rows)
	if err != nil {
		return nil, place{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.failed() || rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// rescheduled scans the scheduled messages that came from a broker. They are listed last, because
// finding them may mean skipping many retrying messages.
func (c *console) rescheduled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	scan := open("accepted", notYetDue)
	found, end, err := scan(c, ctx, b, f, rows)
	if err != nil {
		return nil, place{}, err
	}

	found = slices.DeleteFunc(found, func(r row) bool { return r.failed() || !rowformat.IsRetryQueue(r.Queue) })
	return found, end, nil
}

// delayed scans the stored messages that are not yet due. It omits inbox messages that came from a
// broker and await a retry, unless a custom dialect uses the console.sql of an earlier release.
func (b *box) delayed(ctx context.Context, f filter, rows int) ([]row, place, error) {
	state := "accepted"
	suffix := "" // makes inbox_open skip the retry queues
	if b.name == "outbox" {
		state = "pending"
		suffix = rowformat.RetrySuffix // outbox_open requires a suffix
	}

	from := f.from(f.period.from)
	found, end, err := b.list(ctx, b.name+"_open",
		state, f.Consumer, f.Topic, f.part(), notYetDue,
		from.at.UnixMicro(), from.seq, rows, suffix)
	return f.period.ascending(found, end, err)
}

// retrying returns the scan that lists retrying messages. No index covers all of them, so it reads
// these sources in order:
//
//  1. Inbox only: the table of failed deliveries, which covers nearly all retrying messages. The
//     caller passes this scan as the parameter first.
//  2. The remaining failed messages in the message table that are not yet due.
//  3. Those that are already due. They come last, because finding them may mean skipping a large
//     backlog of pending messages.
func retrying(state string, first ...look) look {
	return chain(append(first, storedRetries(state, notYetDue), storedRetries(state, alreadyDue))...)
}

// storedRetries returns the scan of the failed messages that have no failure record. later selects
// those that are not yet due, instead of those that are.
func storedRetries(state string, later bool) look {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		dueTimes, canMatch := f.period.dueTimes()
		skipped := f.later && !later
		if !canMatch || skipped {
			return nil, place{}, nil
		}
		f.period = dueTimes

		scan := open(state, later)
		found, end, err := scan(c, ctx, b, f, rows)
		if err != nil {
			return nil, place{}, err
		}

		found = slices.DeleteFunc(found, func(r row) bool { return r.recorded || !r.failed() })
		return found, end, nil
	}
}

// chain returns a scan that runs parts one after another. The cursor records the current part.
func chain(parts ...look) look {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) (all []row, _ place, _ error) {
		firstPart := f.after.part // from a URL, so it can be out of range
		f.after.part = 0

		for part := firstPart; part >= 0 && part < len(parts); part++ {
			found, end, err := parts[part](c, ctx, b, f, rows)
			if err != nil {
				return nil, place{}, err
			}

			for _, r := range found {
				r.part = part
				all = append(all, r)
			}

			if !end.isZero() {
				end.part = part
				return all, end, nil
			}

			f.after = place{} // the next part starts at its beginning
		}

		return all, place{}, nil
	}
}

// scanFailureRecords scans the inbox's table of failed deliveries, latest failure first.
func (c *console) failing(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	from := f.from(f.period.top())
	found, end, err := b.list(ctx, "inbox_failed",
		f.Consumer, f.Topic, f.part(), f.older.Microseconds(),
		from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.period.descending(found, end, err)
}

// scanProcessed scans the inbox rows of the messages that were processed in the last 24 hours, latest
// first.
func (c *console) handled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	// Inbox rows have no content, so a search scans the stored messages of the same period.
	if f.Search.Active() {
		if dayAgo := f.period.now.Add(-24 * time.Hour); f.period.from.Before(dayAgo) {
			f.period.from = dayAgo
		}
		scan := finished("processed")
		return scan(c, ctx, b, f, rows)
	}

	from := f.from(f.period.top())
	found, end, err := b.list(ctx, "inbox_handled", f.Consumer, from.at.UnixMicro(), from.consumer, from.id, rows)
	return f.period.descending(found, end, err)
}

// walk scans a list in steps of growing size. It passes the matching rows and the cursor of every
// step to the callback, until that returns false or s reaches a limit.
func (c *console) walk(
	ctx context.Context, b *box, t tab, f filter, s *searcher,
	each func(found []row, end place) (more bool, err error),
) error {
	const growth = 8

	// The first step reads one row more than a page holds, which shows whether another page follows.
	for rows := pageSize + 1; ; rows = min(growth*rows, t.most) {
		found, end, err := t.look(c, ctx, b, f, s.reserve(rows))
		if err != nil {
			return err
		}

		// The statements compare only a fixed part of an error group's pattern, so compare the rest here.
		found = slices.DeleteFunc(found, func(r row) bool {
			hiddenOriginal := r.Copied() && t.State != anyState
			return hiddenOriginal || (f.Group != "" && !fingerprint.Matches(f.Group, r.LastError))
		})

		found, end, err = s.narrow(ctx, found, end)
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

func (c *console) page(ctx context.Context, b *box, t tab, f filter, s *searcher) (p page, err error) {
	began := time.Now()
	steps := 0

	// The retrying and scheduled lists must read and skip rows in other states, even without a
	// filter. Users often leave the first page open with auto-refresh, so limit its queries.
	skipsRows := t.State == "retrying" || t.State == "scheduled"
	brief := skipsRows && !f.Narrow() && !f.Continued()

	err = c.walk(ctx, b, t, f, s, func(found []row, end place) (bool, error) {
		p = page{Rows: append(p.Rows, found...)} // clears the previous step's Next and Reached
		if t.State == "retrying" {
			p.Rows = merged(p.Rows)
		}

		if len(p.Rows) > pageSize {
			p.Rows = p.Rows[:pageSize]
			p.Next = p.Rows[pageSize-1].place().String()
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
		return time.Since(began) < lookTime && hasStepsLeft, nil
	})

	p.Reordered = wholeWordsFirst(p.Rows)
	return p, err
}

// merged removes duplicates from a retrying list, whose scans can find a message twice. It keeps
// the first row. If that row has no message number, it copies the number and due time from the
// duplicate.
func merged(rows []row) (unique []row) {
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

// place returns the cursor that continues the list after r.
func (r row) place() place {
	if r.Seq != 0 && r.State != failureRecord {
		return place{at: r.At, seq: r.Seq, part: r.part}
	}
	return place{at: r.At, consumer: r.Queue, id: r.MessageID}
}

// asWas decodes a row that holds the saved original of an edited message. owner is the consumer or
// topic, who is the user who made the edit, and text is the last error before the edit. For any
// other row, copied is false.
func (r row) asWas() (owner, who, text string, copied bool) {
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
	owner, _, _, _ := r.asWas()
	return rowformat.Consumer(owner)
}

// TopicName returns the message's topic, without the suffix that marks an original in the outbox.
func (r row) TopicName() string {
	if r.Queue != "" {
		return r.Topic
	}
	topic, _, _, _ := r.asWas()
	return topic
}

// Copied reports whether the row is the original of an edited message.
func (r row) Copied() bool {
	_, _, _, copied := r.asWas()
	return copied
}

// Text returns the last error. For the original of an edited message, it also names the editor.
func (r row) Text() string {
	if _, who, text, copied := r.asWas(); copied {
		return fmt.Sprintf("edited by %s; last error before the edit: %s", editorName(who), text)
	}
	return msgstate.DisplayError(r.LastError)
}
