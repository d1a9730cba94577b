package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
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
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.makeDue(ctx, "requeue", seqs)
}

// makeDue is like [sqlOperator.operate] for a statement that makes rows due. It wakes the forwarders.
func (o *sqlOperator) makeDue(ctx context.Context, statement string, seqs []int64) (Changed, error) {
	changed, err := o.operate(ctx, statement, seqs)
	if changed.Changed > 0 {
		o.ordering.wakeEverywhere(ctx)
	}
	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. To requeue all of them, call it
// repeatedly until Asked is less than the filter's Limit. If requeued rows can become dead again
// during the loop, set the filter's Age to exclude them.
func (s *Store) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return applyToDeadPage(ctx, filter, s.List, s.Requeue)
}

// Discard deletes dead rows. Rows that are not dead are skipped and not counted as changed.
func (s *Store) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.operate(ctx, "discard", seqs)
}

// DiscardAll deletes one page of the dead rows that match filter. To delete all of them, call it
// repeatedly until Asked is less than the filter's Limit.
func (s *Store) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return applyToDeadPage(ctx, filter, s.List, s.Discard)
}

// RetryNow makes scheduled and retrying rows due immediately. A row keeps its position within its
// ordering key. Rows that are already due, leased, published or dead are skipped and not counted as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.retryNow(ctx, seqs)
}

func (o *sqlOperator) retryNow(ctx context.Context, seqs []int64) (Changed, error) {
	if !o.canRetryNow {
		return Changed{}, o.errNoFile("RetryNow", "hasten.sql")
	}
	return o.makeDue(ctx, "hasten", seqs)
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
	if err := errors.Join(m.Validate(), s.table.limits.checkEdit(m)); err != nil {
		return Changed{}, err
	}
	return s.operator.edit(ctx, seq, m)
}

func (o *sqlOperator) edit(ctx context.Context, seq int64, m Edit) (Changed, error) {
	if !o.canEdit {
		return Changed{}, o.errNoFile("Edit", "edit.sql")
	}

	// If the database's encoding cannot represent the new text, the edit is repeated with escapes.
	changed := Changed{Asked: 1}
	err := storage.RetryEscaped(func(escape func(string) string) error {
		return o.db.Own(ctx, func(ctx context.Context) (err error) {
			changed.Changed, err = o.editAndRequeue(ctx, seq, m, escape)
			return err
		}, uow.At(sql.LevelReadCommitted))
	})
	if err != nil {
		return Changed{Asked: 1}, fmt.Errorf("outboxstore: edit: %w", o.table.explainSeqConflict(err))
	}

	if changed.Changed > 0 {
		o.ordering.wakeEverywhere(ctx)
	}

	return changed, nil
}

// editAndRequeue locks row seq, saves its original, applies m and requeues the row, in the transaction
// of ctx. It returns the number of rows requeued, which is 0 if the row is not dead.
func (o *sqlOperator) editAndRequeue(ctx context.Context, seq int64, m Edit, escape func(string) string) (int, error) {
	locked, err := o.db.Exec(ctx, "hold_dead_staged", seq)
	if err != nil {
		return 0, err
	}
	if locked == 0 {
		return 0, nil
	}

	// Read the suffix before the edit, which can replace the metadata that holds it.
	suffixed, err := o.suffixedMetadata(ctx, seq, m)
	if err != nil {
		return 0, err
	}

	statements := storage.EditStatements{
		Keep: "keep_as_was_staged",
		Edit: "edit_staged",
		Exec: func(statement string, args ...any) (int64, error) {
			return o.db.Exec(ctx, statement, args...)
		},
	}
	if err := statements.Apply(seq, m, escape); err != nil {
		return 0, err
	}

	if suffixed != "" {
		// The nil argument keeps the payload.
		if _, err := o.db.Exec(ctx, "edit_staged", seq, nil, escape(suffixed)); err != nil {
			return 0, err
		}
	}

	requeued, err := sqlrun.All(ctx, o.db, "requeue", []any{fmt.Sprintf("[%d]", seq)}, sqlrun.Column[int64])
	return len(requeued), err
}

// suffixedMetadata returns the metadata that the locked dead row seq must have after edit m, or "" if the
// row needs no suffix. The suffix tells a nil payload from an empty one; see [payloadSuffix].
func (o *sqlOperator) suffixedMetadata(ctx context.Context, seq int64, m Edit) (string, error) {
	if len(m.Payload) > 0 {
		return "", nil
	}

	var r messageColumns
	onlyRow := Filter{State: Dead, After: seq - 1, Limit: 1}
	err := o.db.Each(ctx, "list", onlyRow.listArgs(withoutPayloads), func(scan sqlrun.Scan) error {
		var skip any // for the columns that describe the row's state
		return scan(append(r.dest(), &skip, &skip, &skip, &skip, &skip, &skip, &skip)...)
	})
	if err != nil {
		return "", err
	}
	if r.seq != seq {
		return "", nil
	}

	object, suffix := cutPayloadSuffix(r.metadata)
	if m.Payload != nil { // the edit empties the payload
		suffix = emptyPayloadSuffix
	}
	if suffix == "" {
		return "", nil
	}

	if m.Metadata != nil {
		object, err = encodeMetadata(m.Metadata)
		if err != nil {
			return "", err
		}
	}

	return object + suffix, nil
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
	return s.operator.republish(ctx, seqs)
}

func (o *sqlOperator) republish(ctx context.Context, seqs []int64) (Changed, error) {
	ctx = uow.Detach(ctx)
	seqs = distinct(seqs)
	total := Changed{Asked: len(seqs)}
	for page := range slices.Chunk(seqs, MaxPage) {
		var changed int
		err := o.marks.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			changed, err = o.republishPage(ctx, tx, page)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, wrap("republish", err)
		}

		total.Changed += changed
		if changed > 0 {
			o.ordering.wakeEverywhere(ctx)
		}
	}

	return total, nil
}

// republishPage makes the published rows among seqs pending again, and returns their number.
func (o *sqlOperator) republishPage(ctx context.Context, tx optional.Tx, seqs []int64) (changed int, err error) {
	if !o.canRepublish {
		return 0, fmt.Errorf("dialect %s lacks lock_published or unpublish; copy outbox_cancel.sql from a built-in dialect: %w",
			o.db.Work().Dialect().Name, errors.ErrUnsupported)
	}

	if err := tx.Require(ctx); err != nil {
		return 0, err
	}

	published, err := lockPublished(ctx, tx, seqs)
	if err != nil {
		return 0, err
	}
	if len(published) == 0 {
		return 0, nil
	}

	return len(published), execList(ctx, tx, "unpublish", published)
}

// lockPublished locks and returns those rows that can be republished. It reads the marks after it
// has the locks, so that it sees an erasure that it had to wait for.
func lockPublished(ctx context.Context, tx optional.Tx, seqs []int64) (published []int64, err error) {
	list := sqlrun.JSON(seqs)
	published, err = sqlrun.All(ctx, tx.Runner, "lock_published", []any{list}, sqlrun.Column[int64])
	if err != nil {
		return nil, err
	}

	marked := map[int64]bool{}
	err = tx.Each(ctx, "marks", []any{list}, func(scan sqlrun.Scan) error {
		var seq int64
		var m mark
		if err := scan(&seq, &m.canceled, &m.erased); err != nil {
			return err
		}

		marked[seq] = m.canceled || m.erased
		return nil
	})
	if err != nil {
		return nil, err
	}

	return slices.DeleteFunc(published, func(seq int64) bool { return marked[seq] }), nil
}

// operate runs a statement on the given rows, in one transaction per [MaxPage] rows.
func (o *sqlOperator) operate(ctx context.Context, statement string, seqs []int64) (Changed, error) {
	seqs = distinct(seqs)
	total := Changed{Asked: len(seqs)}

	for page := range slices.Chunk(seqs, MaxPage) {
		args := []any{sqlrun.JSON(page)}
		changed, err := sqlrun.OwnAll(ctx, o.db, statement, args, sqlrun.Column[int64], uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, fmt.Errorf("outboxstore: %s: %w", statement, o.table.explainSeqConflict(err))
		}
		total.Changed += len(changed)
	}

	return total, nil
}

// applyToDeadPage applies operation to one page of the dead rows that match filter.
func applyToDeadPage(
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
