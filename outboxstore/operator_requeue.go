package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Changed is the result of an operation on several rows. Asked is the number of distinct rows
// requested, and Changed is the number of rows that were changed.
type Changed struct {
	Asked, Changed int
	// Skipped is the number of "reused-" rows that the inbox's ReplayAllDead left dead. Asked does
	// not include them. For other operations, Skipped is 0.
	Skipped int `json:",omitempty"`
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

// RetryNow makes scheduled and retrying rows due immediately. A row keeps its position within its
// ordering key. Rows that are already due, leased, published or dead are skipped and not counted as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	if !s.db.Has("hasten") {
		return Changed{}, fmt.Errorf("outboxstore: RetryNow requires the file hasten.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	changed, err := s.operate(ctx, "hasten", seqs)
	if changed.Changed > 0 {
		s.wakeEverywhere(ctx)
	}
	return changed, err
}

// Edit describes a change to a dead message. See [Store.Edit].
type Edit = inbox.Edit

// Edit replaces the payload or metadata of a dead row, and requeues the row as [Store.Requeue]
// does. The message ID does not change. A row that is not dead is skipped and not counted as
// changed.
//
// The original version and the editor's name are retained for at least 30 days, in an [Edited] row.
// Use [Store.Find] to get that row's sequence number and [Store.Read] to read it.
func (s *Store) Edit(ctx context.Context, seq int64, m Edit) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	changed := Changed{Asked: 1}
	if err := errors.Join(m.Validate(), s.limits.checkEdit(m)); err != nil {
		return Changed{}, err
	}
	if !s.db.Has("edit_staged") {
		return Changed{}, fmt.Errorf("outboxstore: Edit requires the file edit.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	err := storage.RetryEscaped(func(text func(string) string) error {
		return s.runner().Own(ctx, func(ctx context.Context) error {
			changed.Changed = 0
			if dead, err := s.runner().Exec(ctx, "hold_dead_staged", seq); err != nil || dead == 0 {
				return err
			}
			suffixed, err := s.suffixedMetadata(ctx, seq, m)
			if err != nil {
				return err
			}
			err = storage.EditStatements{Keep: "keep_as_was_staged", Edit: "edit_staged", Exec: func(statement string, args ...any) (int64, error) {
				return s.runner().Exec(ctx, statement, args...)
			}}.Apply(seq, m, text)
			if err == nil && suffixed != "" {
				_, err = s.runner().Exec(ctx, "edit_staged", seq, nil, text(suffixed))
			}
			if err != nil {
				return err
			}
			return s.runner().Each(ctx, "requeue", []any{fmt.Sprintf("[%d]", seq)}, func(scan scanFunc) error {
				changed.Changed++
				var fresh int64
				return scan(&fresh)
			})
		}, uow.At(sql.LevelReadCommitted))
	})
	if err != nil {
		return Changed{Asked: 1}, fmt.Errorf("outboxstore: edit: %w", s.explainNumber(err))
	}
	if changed.Changed > 0 {
		s.wakeEverywhere(ctx)
	}
	return changed, nil
}

// Republish queues published rows for publishing again, for example after a broker has lost them.
// Each row keeps its sequence number, and so its position in its ordering key.
// It changes up to [MaxPage] rows per transaction, and ignores a transaction in ctx.
//
// Rows that are not published are skipped and not counted as changed. So are canceled and erased
// rows, and the originals of edited messages. Republish returns [errors.ErrUnsupported] if it cannot
// read the tables of migration 3, which identify canceled and erased rows.
func (s *Store) Republish(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.validateOutbox(); err != nil {
		return Changed{}, err
	}
	ctx, seqs = uow.Detach(ctx), distinct(seqs)
	total := Changed{Asked: len(seqs)}
	for page := range slices.Chunk(seqs, MaxPage) {
		var changed int
		err := s.optional.cancel.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			changed, err = s.republish(ctx, tx, page)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, fmt.Errorf("outboxstore: republish: %w", err)
		}
		if total.Changed += changed; changed > 0 {
			s.wakeEverywhere(ctx)
		}
	}
	return total, nil
}

func (s *Store) republish(ctx context.Context, tx optional.Tx, seqs []int64) (changed int, err error) {
	if !tx.Has("lock_published") || !tx.Has("unpublish") {
		return 0, fmt.Errorf("dialect %s lacks lock_published or unpublish; copy outbox_cancel.sql from a built-in dialect: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	if err := tx.Require(ctx); err != nil {
		return 0, err
	}
	if seqs, err = lockPublished(ctx, tx, seqs); err != nil || len(seqs) == 0 {
		return 0, err
	}
	return len(seqs), execList(ctx, tx, "unpublish", seqs)
}

// lockPublished locks and returns those rows that can be republished. It reads the marks after it
// has the locks, so that it sees an erasure that it had to wait for.
func lockPublished(ctx context.Context, tx optional.Tx, seqs []int64) (published []int64, err error) {
	list, err := encodeList(seqs)
	if err != nil {
		return nil, err
	}
	err = tx.Each(ctx, "lock_published", []any{list}, func(scan sqlrun.Scan) error {
		var seq int64
		err := scan(&seq)
		published = append(published, seq)
		return err
	})
	if err != nil {
		return nil, err
	}
	marked := map[int64]bool{}
	err = tx.Each(ctx, "marks", []any{list}, func(scan sqlrun.Scan) error {
		var seq int64
		var m mark
		err := scan(&seq, &m.canceled, &m.erased)
		marked[seq] = m.canceled || m.erased
		return err
	})
	return slices.DeleteFunc(published, func(seq int64) bool { return marked[seq] }), err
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
		err = s.runner().Own(ctx, func(ctx context.Context) error {
			changed = 0
			return s.runner().Each(ctx, statement, []any{list}, func(scan scanFunc) error {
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
