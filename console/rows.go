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
	mostFinished, mostOpen = 5_000, 1_000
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
		{"dead", "Dead", "Dead since", finished("dead"), mostFinished, "consumer topic error group older from to", []string{"replay", "discard"}},
		{"retrying", "Retrying", "Retry due", retrying("accepted", (*console).failing), mostOpen, "consumer topic error group from to", []string{"retry", "give-up"}},
		{"pending", "Pending", "Due since", open("accepted", false), mostOpen, "consumer topic error group from to", nil},
		{"scheduled", "Scheduled", "Due", chain((*console).scheduled, (*console).rescheduled), mostOpen, "consumer topic error group from to", nil},
		{"running", "Running", "Due since", open("leased", false), mostOpen, "consumer topic error group from to", nil},
		{"processed", "Processed (24 h)", "Finished", (*console).handled, mostFinished, "consumer from to", nil},
	},
	"outbox": {
		{"dead", "Dead", "Dead since", finished("dead"), mostFinished, "topic error group older from to", []string{"replay", "discard"}},
		{"retrying", "Retrying", "Retry due", retrying("pending"), mostOpen, "topic error group from to", []string{"retry"}},
		{"pending", "Pending", "Due since", open("pending", false), mostOpen, "topic error group from to", nil},
		{"scheduled", "Scheduled", "Due", (*console).scheduled, mostOpen, "topic error group from to", []string{"retry"}},
		{"running", "Running", "Due since", open("leased", false), mostOpen, "topic error group from to", nil},
		{"published", "Published", "Finished", finished("forwarded"), mostFinished, "topic error group older from to", nil},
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
		{"failing", "Retrying, by last failure", "Last failure", (*console).failing, mostFinished, "consumer topic error group older from to", nil},
		{"delayed", "Scheduled and retrying", "Due", open("accepted", true), mostOpen, "consumer topic error group from to", []string{"retry", "give-up"}},
	},
	"outbox": {
		{"delayed", "Scheduled and retrying", "Due", open("pending", true), mostOpen, "topic error group from to", []string{"retry"}},
	},
}

// renamed maps the state names of earlier releases, and states without a tab, to their lists.
var renamed = map[string]string{"waiting": "pending", "handled": "processed", "blocked": "pending", "paused": "pending"}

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
	if f.after == (place{}) {
		return place{at: first}
	}
	return f.after
}

// part returns the substring that a query looks for in a message's last error. It is f.Error if
// that is set. Otherwise it is the longest fixed text in f.Group, an error pattern with
// placeholders for numbers and IDs.
func (f filter) part() string { return cmp.Or(f.Error, fingerprint.Literal(f.Group)) }

func finished(state string) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(f.period.top())
		return f.period.descending(b.list(ctx, b.name+"_finished", state, f.Consumer, f.Topic, f.part(), f.older.Microseconds(), from.at.UnixMicro(), from.seq, rows))
	}
}

func open(state string, later bool) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(f.period.from)
		return f.period.ascending(b.list(ctx, b.name+"_open", state, f.Consumer, f.Topic, f.part(), later, from.at.UnixMicro(), from.seq, rows, rowformat.RetrySuffix))
	}
}

// scheduled scans the messages that are not yet due and have not failed, except those from a broker.
func (c *console) scheduled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	found, end, err := b.delayed(ctx, f, rows)
	return slices.DeleteFunc(found, func(r row) bool { return r.failed() || rowformat.IsRetryQueue(r.Queue) }), end, err
}

// rescheduled scans the scheduled messages that came from a broker. They are listed last, because
// finding them may mean skipping many retrying messages.
func (c *console) rescheduled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	found, end, err := open("accepted", true)(c, ctx, b, f, rows)
	return slices.DeleteFunc(found, func(r row) bool { return r.failed() || !rowformat.IsRetryQueue(r.Queue) }), end, err
}

// delayed scans the stored messages that are not yet due. It omits inbox messages that came from a
// broker and await a retry, unless a custom dialect uses the console.sql of an earlier release.
func (b *box) delayed(ctx context.Context, f filter, rows int) ([]row, place, error) {
	state := "accepted"
	suffix := ""
	if b.name == "outbox" {
		// outbox_open requires a suffix
		state = "pending"
		suffix = rowformat.RetrySuffix
	}

	from := f.from(f.period.from)
	return f.period.ascending(b.list(ctx, b.name+"_open", state, f.Consumer, f.Topic, f.part(), true, from.at.UnixMicro(), from.seq, rows, suffix))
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
	return chain(append(first, storedRetries(state, true), storedRetries(state, false))...)
}

// storedRetries returns the scan of the failed messages that have no failure record. later selects
// those that are not yet due, instead of those that are.
func storedRetries(state string, later bool) look {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		var possible bool
		f.period, possible = f.period.dueTimes()
		if !possible || (f.later && !later) {
			return nil, place{}, nil
		}
		found, end, err := open(state, later)(c, ctx, b, f, rows)
		return slices.DeleteFunc(found, func(r row) bool { return r.recorded || !r.failed() }), end, err
	}
}

// chain returns a scan that runs parts one after another. The cursor records the current part.
func chain(parts ...look) look {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) (all []row, _ place, _ error) {
		part := f.after.part
		for f.after.part = 0; part >= 0 && part < len(parts); part, f.after = part+1, (place{}) {
			found, end, err := parts[part](c, ctx, b, f, rows)
			if err != nil {
				return nil, place{}, err
			}

			for _, r := range found {
				r.part = part
				all = append(all, r)
			}

			if end != (place{}) {
				end.part = part
				return all, end, nil
			}
		}

		return all, place{}, nil
	}
}

func (c *console) failing(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	from := f.from(f.period.top())
	return f.period.descending(b.list(ctx, "inbox_failed", f.Consumer, f.Topic, f.part(), f.older.Microseconds(), from.at.UnixMicro(), from.consumer, from.id, rows))
}

func (c *console) handled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	if f.Search.Active() { // inbox rows have no content, so scan the stored messages of the same period
		if dayAgo := f.period.now.Add(-24 * time.Hour); f.period.from.Before(dayAgo) {
			f.period.from = dayAgo
		}
		return finished("processed")(c, ctx, b, f, rows)
	}
	from := f.from(f.period.top())
	return f.period.descending(b.list(ctx, "inbox_handled", f.Consumer, from.at.UnixMicro(), from.consumer, from.id, rows))
}

// walk scans a list in steps of growing size. It passes the matching rows and the cursor of every
// step to the callback, until that returns false or s reaches a limit.
func (c *console) walk(ctx context.Context, b *box, t tab, f filter, s *searcher, each func(found []row, end place) (more bool, err error)) error {
	for rows := pageSize + 1; ; rows = min(8*rows, t.most) {
		found, end, err := t.look(c, ctx, b, f, s.reserve(rows))
		if err != nil {
			return err
		}

		found = slices.DeleteFunc(found, func(r row) bool {
			return (r.Copied() && t.State != anyState) || (f.Group != "" && !fingerprint.Matches(f.Group, r.LastError))
		})
		if found, end, err = s.narrow(ctx, found, end); err != nil {
			return err
		}

		if more, err := each(found, end); err != nil || !more || end == (place{}) || s.exhausted() {
			return err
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
	brief := (t.State == "retrying" || t.State == "scheduled") && !f.Narrow() && f.after == (place{})
	err = c.walk(ctx, b, t, f, s, func(found []row, end place) (bool, error) {
		p = page{Rows: append(p.Rows, found...)}
		if t.State == "retrying" {
			p.Rows = merged(p.Rows)
		}

		if len(p.Rows) > pageSize {
			p.Rows = p.Rows[:pageSize]
			p.Next = p.Rows[pageSize-1].place().String()
			return false, nil
		}

		if end != (place{}) {
			p.Next, p.Reached = end.String(), t.reached(end)
		}

		steps++
		return s != nil || (time.Since(began) < lookTime && (!brief || steps < briefSteps)), nil
	})

	p.Reordered = wholeWordsFirst(p.Rows)
	return p, err
}

// merged removes duplicates from a retrying list, whose scans can find a message twice. It keeps
// the first row. If that row has no message number, it copies the number and due time from the
// duplicate.
func merged(rows []row) (unique []row) {
	index := map[[2]string]int{}
	for _, r := range rows {
		key := [2]string{cmp.Or(r.Consumer(), r.Topic), r.MessageID}
		if i, seen := index[key]; !seen {
			index[key] = len(unique)
			unique = append(unique, r)
		} else if unique[i].Seq == 0 {
			unique[i].Seq, unique[i].Until = r.Seq, r.due()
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
