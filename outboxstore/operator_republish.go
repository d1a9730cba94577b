package outboxstore

import (
	"context"
	"database/sql"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Republish queues published rows for publishing again, for example after a broker has lost them.
// Each row keeps its sequence number, and so its position in its ordering key.
// It changes up to [MaxPage] rows per transaction, and ignores a transaction in ctx.
//
// Rows that are not published are skipped and not counted as changed. So are canceled and erased
// rows, and the originals of edited messages.
func (s *Store) Republish(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.republish(ctx, seqs)
}

// republish runs one transaction per page of [MaxPage] rows, and wakes the forwarders after each page that changed
// rows. After an error, the result counts the pages that have committed.
//
// It ignores the transaction of ctx, because each page must have committed before the forwarders are woken. It uses
// Read Committed, so that it sees an erasure that was committed while it waited for a lock.
func (o *sqlOperator) republish(ctx context.Context, seqs []int64) (Changed, error) {
	ctx = uow.Detach(ctx)
	seqs = sortedDistinct(seqs)

	total := Changed{Asked: len(seqs)}
	for page := range slices.Chunk(seqs, MaxPage) {
		var changed int
		err := o.cancelSQL.Do(ctx, func(ctx context.Context) (err error) {
			changed, err = o.republishPage(ctx, page)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return total, wrap("republish", err)
		}

		total.Changed += changed
		if changed > 0 {
			o.queue.WakeEverywhere(ctx)
		}
	}

	return total, nil
}

// republishPage makes the published rows among seqs pending again, and returns their number.
func (o *sqlOperator) republishPage(ctx context.Context, seqs []int64) (changed int, err error) {
	// lock_published omits canceled and erased rows, and the originals of edited messages.
	published, err := sqlrun.All(ctx, o.cancelSQL, "lock_published", []any{sqlrun.JSON(seqs)}, sqlrun.Column[int64])
	if err != nil {
		return 0, err
	}
	if len(published) == 0 {
		return 0, nil
	}

	// "republish_rows" makes the rows pending and due now, and resets their attempts and rejections.
	_, err = o.cancelSQL.Exec(ctx, "republish_rows", sqlrun.JSON(published))
	return len(published), err
}
