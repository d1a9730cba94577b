package outboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// State is the state of an outbox row. A pending row becomes leased when it is claimed. A leased
// row becomes published or dead, or is claimed again after its lease is released or expires. A
// published row is eventually purged. A dead row is requeued, discarded or purged.
type State string

// The states of a row.
const (
	// Pending rows are not leased, published or dead. They include scheduled and retrying rows,
	// which may not be due yet.
	Pending State = "pending"
	// Leased rows are running: a forwarder has claimed them for publishing.
	Leased State = "leased"
	// Forwarded rows are published, or canceled (see [Row.Canceled]). They are retained to detect
	// duplicates.
	Forwarded State = "forwarded"
	// Dead rows were rejected too often or cannot be decoded. They are retained with their last
	// error.
	Dead State = "dead"
	// Edited rows hold the original version of a message that [Store.Edit] changed. They are
	// retained for 30 days plus the retention of published rows, or indefinitely if that is unlimited.
	Edited State = "edited"
)

// stateCanceled is the stored state of a canceled row. A [Row] reports it as [Forwarded], and sets Canceled.
const stateCanceled State = "canceled"

// Row is an outbox row, as returned by [Store.List] and [Store.Read].
type Row struct {
	// Seq is the row's sequence number. Requeuing a row assigns a new one.
	Seq   int64
	State State
	// Envelope is the stored message. Its DueAt is the earliest time at which the row can be
	// claimed.
	Envelope Envelope
	// Attempt is the number of times that the row was claimed. Rejections is the number of
	// rejections, including publisher panics. Requeuing the row resets both to 0. Attempt omits
	// claims that a forwarder released before the row was first passed to a publisher.
	Attempt, Rejections int
	// LastError is the error of the last rejection. Requeuing the row does not clear it.
	LastError string
	// Owner is the name of the forwarder that holds the row's lease, and LeaseUntil is when the
	// lease expires. Both are set only for a leased row.
	Owner      string
	LeaseUntil time.Time
	// FinishedAt is when the row was published or became dead. For an [Edited] row, it is the time
	// of the edit.
	FinishedAt time.Time
	// By is the name of the editor. It is set only for an [Edited] row.
	By string
	// Fault is the decoding error if the row's metadata is malformed, and nil otherwise. Only
	// another program can write such a row.
	Fault error
	// Canceled reports whether the message was canceled, by [Store.Cancel] or [Store.Erase]. The
	// State of such a row is [Forwarded], and FinishedAt is the time of the cancellation.
	Canceled bool
	// Erased reports whether [Store.Erase] has removed the message's data.
	Erased bool
}

// decodeIfEditOriginal converts r to an [Edited] row if it is the original version of an edited message.
//
// Edit stores the original as a published row. That row has a suffix on its topic, the editor's name before its last
// error, and the time of the edit as its due time. decodeIfEditOriginal moves those values to their proper fields.
func (r Row) decodeIfEditOriginal() Row {
	topic, by, text, isOriginal := rowformat.ParseOriginal(r.Envelope.Topic, r.LastError)
	if !isOriginal || r.State != Forwarded {
		return r
	}

	r.State = Edited
	r.Envelope.Topic = topic
	r.By = by
	r.LastError = text
	r.FinishedAt = r.Envelope.DueAt
	return r
}

// isDeadOrRetrying reports whether the row is dead, or has been rejected and is still being retried.
func (r Row) isDeadOrRetrying() bool {
	unfinished := r.State == Pending || r.State == Leased
	return r.State == Dead || (unfinished && r.Rejections > 0)
}

// ErrNoRow is returned by Read if no row has the given sequence number. The row may have been
// deleted, or requeued under a new number.
var ErrNoRow = errors.New("outboxstore: row not found")

// List returns one page of the rows that match filter, in Seq order. It does not return payloads;
// use [Store.Read] for those.
//
// If filter.State is [Pending], [Leased] or [Dead], the cost of List does not depend on the number
// of published rows.
func (s *Store) List(ctx context.Context, filter Filter) ([]Row, error) {
	if err := filter.setDefaultsAndValidate(); err != nil {
		return nil, wrap("list", err)
	}
	if err := s.Validate(); err != nil {
		return nil, wrap("list", err)
	}

	return s.operator.list(ctx, filter)
}

// list reads one page of matching rows without their payloads.
func (o *sqlOperator) list(ctx context.Context, filter Filter) ([]Row, error) {
	now, err := o.clockFor(ctx, filter)
	if err != nil {
		return nil, wrap("list", err)
	}

	rows, err := listMatching(ctx, filter, now, func(ctx context.Context, f Filter) ([]Row, error) {
		return o.page(ctx, f, withoutPayloads)
	})
	if err != nil {
		return nil, wrap("list", err)
	}

	return rows, nil
}

// clockFor returns the time from which [Filter.matches] measures the age of edited rows. It queries the database's
// clock only if filter needs it. Otherwise it returns the process's time.
func (o *sqlOperator) clockFor(ctx context.Context, filter Filter) (time.Time, error) {
	comparesAgeInGo := filter.State == Edited && filter.Age > 0
	if !comparesAgeInGo {
		return time.Now(), nil
	}

	var nowMicros int64
	if _, err := o.db.RowInReadTx(ctx, "read_clock", nil, &nowMicros); err != nil {
		return time.Time{}, err
	}

	return time.UnixMicro(nowMicros), nil
}

// Read returns the row with sequence number seq, including its payload. It returns [ErrNoRow] if
// there is no such row.
func (s *Store) Read(ctx context.Context, seq int64) (Row, error) {
	if err := s.Validate(); err != nil {
		return Row{}, wrap("read", err)
	}
	return s.operator.read(ctx, seq)
}

// read has no statement of its own. It lists a page of one row that starts at seq.
func (o *sqlOperator) read(ctx context.Context, seq int64) (Row, error) {
	rows, err := o.page(ctx, Filter{After: seq - 1, Limit: 1}, withPayloads)
	if err != nil {
		return Row{}, wrap("read", err)
	}

	// If the row does not exist, the page starts at a later row.
	if len(rows) == 0 || rows[0].Seq != seq {
		return Row{}, ErrNoRow
	}

	return rows[0], nil
}

// Values for the payload argument of the list statement.
const (
	withPayloads    = true
	withoutPayloads = false
)

// page runs the statement "list_messages" in a separate transaction, and returns up to f.Limit rows in sequence order. It
// ignores f.Group. f.Limit must be set; see [Filter.setDefaultsAndValidate].
func (o *sqlOperator) page(ctx context.Context, f Filter, readPayloads bool) (found []Row, err error) {
	return sqlrun.AllInNewTx(ctx, o.db, "list_messages", f.listArgs(readPayloads), o.scanRow, uow.At(sql.LevelReadCommitted), uow.ReadOnly())
}

// scanRow reads a row of the list statement: the [sqlqueue.MessageColumns], followed by eight columns about the row's state.
func (o *sqlOperator) scanRow(scan sqlrun.Scan) (Row, error) {
	var columns sqlqueue.MessageColumns
	var row Row
	var state string
	var owner, lastError *string
	var until, finished storage.Time

	err := scan(append(columns.Dest(), &state, &row.Attempt, &row.Rejections, &owner, &until, &lastError, &finished, &row.Erased)...)
	if err != nil {
		return row, err
	}

	row.Seq = columns.Seq
	row.Owner = emptyIfNil(owner)
	row.LastError = emptyIfNil(lastError)
	row.LeaseUntil = until.UTC()
	row.FinishedAt = finished.UTC()

	envelope, fault := o.queue.Decode(&columns)
	row.Envelope = envelopeOfRow(envelope)
	row.Fault = fault

	row.State = State(state)
	if row.State == stateCanceled {
		row.State = Forwarded
		row.Canceled = true
	}

	return row.decodeIfEditOriginal(), nil
}

// listArgs returns the arguments of the list statement.
func (f Filter) listArgs(readPayloads bool) []any {
	return []any{string(f.State), f.After, f.Topic, f.Tenant, f.OrderingKey, f.Error, f.Age.Microseconds(), f.Limit, readPayloads}
}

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

// setDefaultsAndValidate applies the default limit to f, and returns its validation errors, joined.
func (f *Filter) setDefaultsAndValidate() error {
	if f.Limit == 0 {
		f.Limit = 100
	}

	var errs []error
	invalid := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("outboxstore: Filter."+format, args...))
	}

	if !slices.Contains([]State{"", Pending, Leased, Forwarded, Dead, Edited}, f.State) {
		invalid("State must be pending, leased, forwarded, dead, edited or an empty string, got %q", inbox.Clean(string(f.State), 64))
	}

	checkText := func(field, text string) {
		// TextFault describes what is wrong with a text, such as its length, or returns "".
		if fault := inbox.TextFault(text, MaxErrorLength); fault != "" {
			invalid("%s %s", field, fault)
		}
	}
	checkText("Topic", f.Topic)
	checkText("Tenant", f.Tenant)
	checkText("OrderingKey", f.OrderingKey)
	checkText("Error", f.Error)
	checkText("Group", f.Group)

	if f.Age < 0 {
		invalid("Age must not be negative, got %s", f.Age)
	}
	if f.Limit < 1 || f.Limit > MaxPage {
		invalid("Limit must be between 1 and %d, got %d; use 0 for the default of 100", MaxPage, f.Limit)
	}

	return errors.Join(errs...)
}

// listMatching returns one page of the rows that match f. The database cannot evaluate two kinds of filter
// exactly, so listMatching queries a superset and filters it in Go:
//
//   - For Filter.Group, it queries the rows whose error contains a fixed part of the group's error
//     pattern.
//   - For the states [Forwarded] and [Edited], the query returns both kinds of row, because the
//     saved original of an edited message is stored as a published row.
//
// now is the current time on the store's clock.
func listMatching(
	ctx context.Context, f Filter, now time.Time, list func(context.Context, Filter) ([]Row, error),
) (found []Row, err error) {
	if err := f.setDefaultsAndValidate(); err != nil {
		return nil, err
	}

	// wider is the filter for the superset. Many of its rows may be dropped, so it reads the largest pages.
	wider := f
	if f.Group != "" {
		wider.Group = ""
		wider.Error = cmp.Or(f.Error, fingerprint.Literal(f.Group))
		wider.Limit = MaxPage
	}

	// An original is stored with a suffix on its topic and a finish time in the future, so its topic and age can be
	// compared only after decoding. Its error begins with a line that holds the editor's name. EditorLine("") is just
	// the end of that line, a newline, and searching for it excludes most other published rows.
	if f.State == Edited {
		wider.State = Forwarded
		wider.Topic = ""
		wider.Error = cmp.Or(wider.Error, rowformat.EditorLine(""))
		wider.Age = 0
		wider.Limit = MaxPage
	}

	for {
		// Read further pages until f.Limit rows match, or until a short page shows that no rows are left.
		rows, err := list(ctx, wider)
		if err != nil {
			return nil, err
		}

		for _, row := range rows {
			wider.After = row.Seq
			if !f.matches(row, now) {
				continue
			}

			found = append(found, row)
			if len(found) == f.Limit {
				return found, nil
			}
		}

		if len(rows) < wider.Limit {
			return found, nil
		}
	}
}

// matches reports whether row matches the parts of the filter that the database cannot evaluate.
func (f Filter) matches(row Row, now time.Time) bool {
	if f.State != "" && f.State != row.State {
		return false
	}

	if f.State == Edited {
		if f.Topic != "" && f.Topic != row.Envelope.Topic {
			return false
		}
		if f.Age > 0 && now.Sub(row.FinishedAt) < f.Age {
			return false
		}
	}

	if f.Group != "" {
		// A row retains its last error after it is requeued or published, but then belongs to no failure group.
		return row.isDeadOrRetrying() && fingerprint.Matches(f.Group, row.LastError)
	}

	return true
}
