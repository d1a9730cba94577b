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

// State is where a row stands. Every state has an exit: a pending row is claimed, the lease of a
// leased one ends, a forwarded one is purged, a dead one is requeued, discarded or purged.
type State string

// The states of a row.
const (
	// Pending rows wait, due or delayed.
	Pending State = "pending"
	// Leased rows are held by a forwarder.
	Leased State = "leased"
	// Forwarded rows are published, and kept so that appending them again is recognised.
	Forwarded State = "forwarded"
	// Dead rows were refused too often. They are kept with their last error.
	Dead State = "dead"
	// Edited rows have a message as it was before [Store.Edit] changed it. They are kept for 30 days.
	Edited State = "edited"
)

// Row is a row of the outbox as an operator sees it.
type Row struct {
	// Seq is the row's number. A row that is requeued gets a new one.
	Seq   int64
	State State
	// Envelope is the message. Its DueAt is the time from which the row may be claimed.
	Envelope Envelope
	// Attempt counts the claims, Rejections the refusals and panics, both since the row was
	// appended or requeued.
	Attempt, Rejections int
	// LastError is the last refusal. It stays when the row is requeued.
	LastError string
	// Owner is the forwarder that holds a leased row until LeaseUntil.
	Owner      string
	LeaseUntil time.Time
	// FinishedAt is when the row was published, died or was edited.
	FinishedAt time.Time
	// By is who has edited the message.
	By string
	// Fault, unless nil, says why the row cannot be decoded: another program wrote it.
	Fault error
}

// asEdited tells the copy of a message that was changed from one that is published. It was made when it was due.
func (r Row) asEdited() Row {
	if topic, by, text, copied := rowformat.ParseOriginal(r.Envelope.Topic, r.LastError); copied && r.State == Forwarded {
		r.State, r.Envelope.Topic, r.By, r.LastError, r.FinishedAt = Edited, topic, by, text, r.Envelope.DueAt
	}
	return r
}

// failed reports whether the broker has refused the row, which is dead or published again.
func (r Row) failed() bool {
	return r.State == Dead || r.Rejections > 0 && (r.State == Pending || r.State == Leased)
}

// ErrNoRow is returned by Read when there is no row of that number: there never was one, it was
// requeued under a new number, or it was deleted.
var ErrNoRow = errors.New("outboxstore: there is no such row")

// Changed says how many rows an operation was asked to change, and how many it changed.
type Changed struct{ Asked, Changed int }

// List gives one page of rows in order of their numbers, without their payloads: [Store.Read] has
// those. What it costs does not depend on the number of forwarded rows, unless it is asked for [Forwarded] or
// [Edited] ones.
func (s *Store) List(ctx context.Context, filter Filter) ([]Row, error) {
	rows, err := sift(ctx, filter, func(ctx context.Context, f Filter) ([]Row, error) { return s.list(ctx, f, false) })
	if err != nil {
		return nil, fmt.Errorf("outboxstore: list: %w", err)
	}
	return rows, nil
}

// Read gives one row with its payload, or ErrNoRow.
func (s *Store) Read(ctx context.Context, seq int64) (Row, error) {
	rows, err := s.list(ctx, Filter{After: seq - 1, Limit: 1}, true)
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

// Requeue makes dead rows pending again, due at once, with no claim and no rejection on record; the
// last error stays. Each gets a new number and so goes last in its ordering key, behind rows that
// were appended after it; among themselves they keep their order. Rows that are not dead are left
// alone and not counted as changed: what is published is not published again by this.
func (s *Store) Requeue(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, err := s.operate(ctx, "requeue", seqs)
	if changed.Changed > 0 {
		s.scan.appended(0)
		s.wake.signal()
	}
	return changed, err
}

// RequeueAll requeues one page of the dead rows that a filter selects. Call it until it was asked
// for less than the filter's limit, with the filter's Age set if rows may die again meanwhile.
func (s *Store) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, s.List, s.Requeue)
}

// Discard deletes dead rows. Rows that are not dead are left alone and not counted as changed.
func (s *Store) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return s.operate(ctx, "discard", seqs)
}

// DiscardAll discards one page of the dead rows that a filter selects; see [Store.RequeueAll].
func (s *Store) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, s.List, s.Discard)
}

// operate runs a statement on dead rows, a page of them a transaction.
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

// onDead applies an operation to the dead rows that a filter selects.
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

// distinct sorts numbers, so that two operations lock rows in one order.
func distinct(seqs []int64) []int64 { return slices.Compact(slices.Sorted(slices.Values(seqs))) }
