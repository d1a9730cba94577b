package outboxstore

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Changed is the result of an operation on several rows. Asked is the number of distinct rows
// requested, and Changed is the number of rows that were changed.
type Changed struct {
	Asked, Changed int
	// Skipped is the number of messages that the inbox's ReplayAllDead left dead, because their replay may repeat an
	// effect. Its filter's IncludeCompensated and IncludeSucceeded replay all but the "reused-" rows among them. Asked
	// does not count them. For other operations, Skipped is 0.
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
	return s.operator.makeDue(ctx, "requeue_dead_rows", seqs)
}

// makeDue runs "requeue_dead_rows" or "make_due_now", which both make rows due, with [sqlOperator.runInPages]. If rows
// have changed, it wakes the forwarders. It does so even after an error, because the earlier pages have committed.
func (o *sqlOperator) makeDue(ctx context.Context, statement string, seqs []int64) (Changed, error) {
	changed, err := o.runInPages(ctx, statement, seqs)
	if changed.Changed > 0 {
		o.queue.WakeEverywhere(ctx)
	}
	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. To requeue all of them, call it
// repeatedly until Asked is less than the filter's Limit. If requeued rows can become dead again
// during the loop, set the filter's Age to exclude them.
func (s *Store) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return s.applyToDeadPage(ctx, filter, s.Requeue)
}

// Discard deletes dead rows. Rows that are not dead are skipped and not counted as changed.
func (s *Store) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.runInPages(ctx, "discard_dead_rows", seqs)
}

// DiscardAll deletes one page of the dead rows that match filter. To delete all of them, call it
// repeatedly until Asked is less than the filter's Limit.
func (s *Store) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return s.applyToDeadPage(ctx, filter, s.Discard)
}

// RetryNow makes scheduled and retrying rows due immediately. A row keeps its position within its
// ordering key. Rows that are already due, leased, published or dead are skipped and not counted as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.makeDue(ctx, "make_due_now", seqs)
}

// runInPages runs a statement on the given rows, in one separate transaction per page of [MaxPage] rows. It ignores a
// transaction in ctx. After an error, the result counts the pages that have committed.
//
// The statement takes a JSON array of sequence numbers, skips the rows in the wrong state, and returns one number for
// each row that it changed. At Read Committed, a statement that has waited for a row's lock checks the row's new state,
// where a stricter level could fail.
func (o *sqlOperator) runInPages(ctx context.Context, statement string, seqs []int64) (Changed, error) {
	seqs = sortedDistinct(seqs)
	total := Changed{Asked: len(seqs)}

	for page := range slices.Chunk(seqs, MaxPage) {
		args := []any{sqlrun.JSON(page)}
		changed, err := sqlrun.AllInNewTx(ctx, o.db, statement, args, sqlrun.Column[int64], uow.At(sql.LevelReadCommitted))
		if err != nil {
			// A requeue draws new sequence numbers, which collide with existing rows if the sequence is behind the
			// table. explainSeqConflict adds the remedy to that error, and leaves other errors unchanged.
			return total, fmt.Errorf("outboxstore: %s: %w", statement, o.table.explainSeqConflict(err))
		}
		total.Changed += len(changed)
	}

	return total, nil
}

// applyToDeadPage applies operation to one page of the dead rows that match filter.
func (s *Store) applyToDeadPage(
	ctx context.Context, filter Filter, operation func(context.Context, ...int64) (Changed, error),
) (Changed, error) {
	if filter.State != "" && filter.State != Dead {
		return Changed{}, fmt.Errorf("outboxstore: Filter.State is %q; only dead rows can be requeued or discarded", filter.State)
	}

	filter.State = Dead
	rows, err := s.List(ctx, filter)
	if err != nil {
		return Changed{}, err
	}

	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = row.Seq
	}

	return operation(ctx, seqs...)
}

// sortedDistinct returns a sorted copy of seqs without duplicates. Sorting makes concurrent operations lock rows in the
// same order, so that they do not deadlock.
func sortedDistinct(seqs []int64) []int64 { return slices.Compact(slices.Sorted(slices.Values(seqs))) }
