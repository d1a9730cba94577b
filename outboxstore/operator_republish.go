package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Republish queues published rows for publishing again, for example after a broker has lost them.
// Each row keeps its sequence number, and so its position in its ordering key.
// It changes up to [MaxPage] rows per transaction, and ignores a transaction in ctx.
//
// Rows that are not published are skipped and not counted as changed. So are canceled and erased
// rows, and the originals of edited messages. Republish returns [errors.ErrUnsupported] if it cannot
// read outbox_messages_marks (migration 3), which identifies canceled and erased rows.
func (s *Store) Republish(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.validateOutbox(); err != nil {
		return Changed{}, err
	}
	return s.operator.republish(ctx, seqs)
}

// republish runs one transaction per page of [MaxPage] rows, and wakes the forwarders after each page that changed
// rows. After an error, the result counts the pages that have committed.
//
// It ignores the transaction of ctx, because each page must have committed before the forwarders are woken. It uses
// Read Committed, so that [lockRepublishable] sees the marks that were committed while it waited for a lock.
func (o *sqlOperator) republish(ctx context.Context, seqs []int64) (Changed, error) {
	ctx = uow.Detach(ctx)
	seqs = sortedDistinct(seqs)

	total := Changed{Asked: len(seqs)}
	for page := range slices.Chunk(seqs, MaxPage) {
		var changed int

		// o.marks runs the statements of outbox_cancel.sql, which include those for republishing.
		err := o.marks.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			changed, err = o.republishPage(ctx, tx, page)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, wrap("republish", err)
		}

		total.Changed += changed
		if changed > 0 {
			o.ordering.resetCursorsAndNotify(ctx)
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

	// Fail unless this outbox's marks can be read. Without them, canceled and erased rows would look like published
	// ones.
	if err := tx.Require(ctx); err != nil {
		return 0, err
	}

	published, err := lockRepublishable(ctx, tx, seqs)
	if err != nil {
		return 0, err
	}
	if len(published) == 0 {
		return 0, nil
	}

	// "unpublish" makes the rows pending and due now, and resets their attempts and rejections.
	return len(published), execForSeqs(ctx, tx, "unpublish", published)
}

// lockRepublishable locks the published rows among seqs, and returns those that can be republished. The statement
// lock_published already omits the originals of edited messages.
//
// Canceled and erased rows have the same state as published ones, and differ only by a mark in a separate table.
// Republishing them would send a withdrawn or empty message, so they are left out too.
//
// The marks are read after the locks are taken. A concurrent erasure locks a row, marks it, and commits. A read before
// the lock could miss that mark, and the empty message would be published.
func lockRepublishable(ctx context.Context, tx optional.Tx, seqs []int64) (published []int64, err error) {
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
