package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

const (
	// pageSize is how many rows a list shows.
	pageSize = 50
	// lookTime is for how long a page looks for more. Then it says how far it has come.
	lookTime = 200 * time.Millisecond
	// mostFinished and mostOpen are how many rows a statement looks at: those that are not finished stand in a queue for each consumer.
	mostFinished, mostOpen = 10_000, 1_000
)

// look reads the part of a list that begins behind a place, and looks at so many rows for it. Unless end is the zero place, there are more behind it.
type look func(c *console, ctx context.Context, b *box, f filter, rows int) (found []row, end place, err error)

// tab is a state in which messages are listed.
type tab struct {
	State, Label, When string // When says what the time of a row is
	look               look
	most               int    // rows to look at in one statement
	filters            string // what the list can be narrowed by
	actions            []string
}

// Has reports whether the list can be narrowed by something.
func (t tab) Has(filter string) bool { return slices.Contains(strings.Fields(t.filters), filter) }

// The tabs of each box, the first of which is shown unless another one is asked for.
var tabs = map[string][]tab{
	"inbox": {
		{"dead", "Dead", "Died", finished("dead"), mostFinished, "consumer topic error group older", []string{"replay", "discard"}},
		{"failing", "Failing", "Failed last", (*console).failing, mostFinished, "consumer topic error group older", nil},
		{"waiting", "Waiting", "Due since", open("accepted", false), mostOpen, "consumer topic error group", nil},
		{"delayed", "Delayed", "Due", open("accepted", true), mostOpen, "consumer topic error group", []string{"retry", "give-up"}},
		{"running", "Running", "Due since", open("leased", false), mostOpen, "consumer topic error group", nil},
		{"handled", "Handled in 24 h", "Handled", (*console).handled, mostFinished, "consumer", nil},
	},
	"outbox": {
		{"dead", "Dead", "Died", finished("dead"), mostFinished, "topic error group older", []string{"replay", "discard"}},
		{"waiting", "Waiting", "Due since", open("pending", false), mostOpen, "topic error group", nil},
		{"delayed", "Delayed", "Due", open("pending", true), mostOpen, "topic error group", []string{"retry"}},
		{"running", "Running", "Due since", open("leased", false), mostOpen, "topic error group", nil},
		{"published", "Published", "Published", finished("forwarded"), mostFinished, "topic error group older", nil},
	},
}

func tabOf(b *box, state string) (tab, bool) {
	all := tabs[b.name]
	i := slices.IndexFunc(all, func(t tab) bool { return t.State == state })
	if i < 0 {
		return all[0], state == ""
	}
	return all[i], true
}

// Times before and after those of any row.
var (
	earliest = time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC)
	latest   = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
)

// from is where a list goes on, or where it begins.
func (f filter) from(first time.Time) place {
	if f.after == (place{}) {
		return place{at: first}
	}
	return f.after
}

// part is the text that the database looks for in errors.
func (f filter) part() string { return cmp.Or(f.Error, fingerprint.Literal(f.Group)) }

func finished(state string) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(latest)
		return b.list(ctx, b.name+"_finished", state, f.Consumer, f.Topic, f.part(), f.older.Microseconds(), from.at.UnixMicro(), from.seq, rows)
	}
}

func open(state string, later bool) look {
	return func(_ *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		from := f.from(earliest)
		return b.list(ctx, b.name+"_open", state, f.Consumer, f.Topic, f.part(), later, from.at.UnixMicro(), from.seq, rows, rowformat.RetrySuffix)
	}
}

func (c *console) failing(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	from := f.from(latest)
	return b.list(ctx, "inbox_failed", f.Consumer, f.Topic, f.part(), f.older.Microseconds(), from.at.UnixMicro(), from.consumer, from.id, rows)
}

func (c *console) handled(ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
	from := f.from(latest)
	return b.list(ctx, "inbox_handled", f.Consumer, from.at.UnixMicro(), from.consumer, from.id, rows)
}

// walk calls each with the messages that match, and with where it has come to, until there are no more or it returns false. It looks at few rows first, and at
// more with each step.
func (c *console) walk(ctx context.Context, b *box, t tab, f filter, each func(found []row, end place) (more bool, err error)) error {
	for rows := pageSize + 1; ; rows = min(8*rows, t.most) {
		found, end, err := t.look(c, ctx, b, f, rows)
		if err != nil {
			return err
		}
		found = slices.DeleteFunc(found, func(r row) bool { return r.Copied() || f.Group != "" && fingerprint.Text(r.LastError) != f.Group })
		if more, err := each(found, end); err != nil || !more || end == (place{}) {
			return err
		}
		f.after = end
	}
}

// page is one page of a list.
type page struct {
	Rows []row
	Next string    // where the next one begins, if there is more
	Seen time.Time // how far it has looked, if that is why it is not full
}

func (c *console) page(ctx context.Context, b *box, t tab, f filter) (p page, err error) {
	began := time.Now()
	err = c.walk(ctx, b, t, f, func(found []row, end place) (bool, error) {
		p.Rows, p.Next, p.Seen = append(p.Rows, found...), "", time.Time{}
		if len(p.Rows) > pageSize {
			p.Rows = p.Rows[:pageSize]
			p.Next = p.Rows[pageSize-1].place().String()
			return false, nil
		}
		if end != (place{}) {
			p.Next, p.Seen = end.String(), end.at
		}
		return time.Since(began) < lookTime, nil
	})
	return p, err
}

// place is where the list goes on behind the row.
func (r row) place() place {
	if r.Seq != 0 {
		return place{at: r.At, seq: r.Seq}
	}
	return place{at: r.At, consumer: r.Queue, id: r.MessageID}
}

// asWas reads a copy of a message as it was before it was edited: whose it is, who has edited it, and its error.
func (r row) asWas() (owner, who, text string, copied bool) {
	name := cmp.Or(r.Queue, r.Topic)
	if r.State != "processed" && r.State != "forwarded" {
		return name, "", r.LastError, false
	}
	return rowformat.ParseOriginal(name, r.LastError)
}

// Consumer is whose message it is.
func (r row) Consumer() string {
	if r.Queue == "" {
		return ""
	}
	owner, _, _, _ := r.asWas()
	return rowformat.Consumer(owner)
}

// Copied reports whether the row has a message as it was before it was edited.
func (r row) Copied() bool {
	_, _, _, copied := r.asWas()
	return copied
}

// Text is the last error. That of a copy says first who has edited the message.
func (r row) Text() string {
	if _, who, text, copied := r.asWas(); copied {
		return fmt.Sprintf("edited by %s; before: %s", who, text)
	}
	return r.LastError
}
