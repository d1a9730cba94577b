package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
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
	// retained for 30 days plus the retention of published rows.
	Edited State = "edited"
)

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

// asEdited converts r to an [Edited] row if it is the original version of an edited message.
// Originals are stored as published rows, with the time of the edit as their due time.
func (r Row) asEdited() Row {
	if topic, by, text, copied := rowformat.ParseOriginal(r.Envelope.Topic, r.LastError); copied && r.State == Forwarded {
		r.State, r.Envelope.Topic, r.By, r.LastError, r.FinishedAt = Edited, topic, by, text, r.Envelope.DueAt
	}
	return r
}

// failed reports whether the row is dead, or has been rejected and is still being retried.
func (r Row) failed() bool {
	return r.State == Dead || r.Rejections > 0 && (r.State == Pending || r.State == Leased)
}

// ErrNoRow is returned by Read if no row has the given sequence number. The row may have been
// deleted, or requeued under a new number.
var ErrNoRow = errors.New("outboxstore: row not found")

// Changed is the result of an operation on several rows. Asked is the number of distinct rows
// requested, and Changed is the number of rows that were changed.
type Changed struct{ Asked, Changed int }

// List returns one page of the rows that match filter, in Seq order. It does not return payloads;
// use [Store.Read] for those.
//
// If filter.State is [Pending], [Leased] or [Dead], the cost of List does not depend on the number
// of published rows.
func (s *Store) List(ctx context.Context, filter Filter) ([]Row, error) {
	rows, err := sift(ctx, filter, func(ctx context.Context, f Filter) ([]Row, error) { return s.list(ctx, f, false) })
	if err == nil {
		err = s.markRows(ctx, rows)
	}
	if err != nil {
		return nil, fmt.Errorf("outboxstore: list: %w", err)
	}
	return rows, nil
}

// Read returns the row with sequence number seq, including its payload. It returns [ErrNoRow] if
// there is no such row.
func (s *Store) Read(ctx context.Context, seq int64) (Row, error) {
	rows, err := s.list(ctx, Filter{After: seq - 1, Limit: 1}, true)
	if err == nil {
		err = s.markRows(ctx, rows)
	}
	switch {
	case err != nil:
		return Row{}, fmt.Errorf("outboxstore: read: %w", err)
	case len(rows) == 0 || rows[0].Seq != seq:
		return Row{}, ErrNoRow
	}
	return rows[0], nil
}

func (s *Store) list(ctx context.Context, f Filter, payload bool) (found []Row, err error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}
	args := []any{string(f.State), f.After, f.Topic, f.Tenant, f.OrderingKey, f.Error, f.Age.Microseconds(), f.Limit, payload}
	err = s.own(ctx, func(ctx context.Context) error {
		found = nil
		return s.rows(ctx, "list", args, func(scan scanFunc) error {
			var r record
			var row Row
			var state string
			var owner, lastError *string
			var until, finished storage.Time
			err := scan(append(r.dest(), &state, &row.Attempt, &row.Rejections, &owner, &until, &lastError, &finished)...)
			if err != nil {
				return err
			}
			row.Seq, row.State, row.Owner, row.LastError = r.seq, State(state), value(owner), value(lastError)
			row.LeaseUntil, row.FinishedAt = until.UTC(), finished.UTC()
			row.Envelope, row.Fault = r.envelope()
			found = append(found, row.asEdited())
			return nil
		})
	}, uow.At(sql.LevelReadCommitted), uow.ReadOnly())
	return found, err
}

// Requeue makes dead rows pending and due immediately. It resets their Attempt and Rejections to 0
// and keeps their last error.
//
// Each row gets a new sequence number, which moves it behind all existing rows with the same
// ordering key. The requeued rows keep their relative order.
//
// Rows that are not dead are skipped and not counted as changed, so Requeue cannot republish a
// published message.
func (s *Store) Requeue(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, err := s.operate(ctx, "requeue", seqs)
	if changed.Changed > 0 {
		s.wakeEverywhere(ctx)
	}
	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. To requeue all of them, call it
// repeatedly until Asked is less than the filter's Limit. If requeued rows can become dead again
// during the loop, set the filter's Age to exclude them.
func (s *Store) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, s.List, s.Requeue)
}

// Discard deletes dead rows. Rows that are not dead are skipped and not counted as changed.
func (s *Store) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return s.operate(ctx, "discard", seqs)
}

// DiscardAll deletes one page of the dead rows that match filter. To delete all of them, call it
// repeatedly until Asked is less than the filter's Limit.
func (s *Store) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, s.List, s.Discard)
}

// operate runs a statement on the given rows, in one transaction per [MaxPage] rows.
func (s *Store) operate(ctx context.Context, statement string, seqs []int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	seqs = distinct(seqs)
	total := Changed{Asked: len(seqs)}
	for page := range slices.Chunk(seqs, MaxPage) {
		list, err := encodeList(page)
		if err != nil {
			return total, err
		}
		changed := 0
		err = s.own(ctx, func(ctx context.Context) error {
			changed = 0
			return s.rows(ctx, statement, []any{list}, func(scan scanFunc) error {
				changed++
				var seq int64
				return scan(&seq)
			})
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, fmt.Errorf("outboxstore: %s: %w", statement, s.explainNumber(err))
		}
		total.Changed += changed
	}
	return total, nil
}

// onDead applies operation to one page of the dead rows that match filter.
func onDead(
	ctx context.Context, filter Filter,
	list func(context.Context, Filter) ([]Row, error), operation func(context.Context, ...int64) (Changed, error),
) (Changed, error) {
	if filter.State != "" && filter.State != Dead {
		return Changed{}, fmt.Errorf("outboxstore: Filter.State is %q; only dead rows can be requeued or discarded", filter.State)
	}
	filter.State = Dead
	rows, err := list(ctx, filter)
	if err != nil {
		return Changed{}, err
	}
	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = row.Seq
	}
	return operation(ctx, seqs...)
}

// distinct sorts seqs and removes duplicates. Sorting makes concurrent operations lock rows in the
// same order.
func distinct(seqs []int64) []int64 { return slices.Compact(slices.Sorted(slices.Values(seqs))) }
