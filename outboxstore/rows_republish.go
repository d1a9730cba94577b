package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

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
	err = tx.Each(ctx, "lock_published", []any{list}, func(rows uow.Rows) error {
		var seq int64
		err := rows.Scan(&seq)
		published = append(published, seq)
		return err
	})
	if err != nil {
		return nil, err
	}
	marked := map[int64]bool{}
	err = tx.Each(ctx, "marks", []any{list}, func(rows uow.Rows) error {
		var seq int64
		var m mark
		err := rows.Scan(&seq, &m.canceled, &m.erased)
		marked[seq] = m.canceled || m.erased
		return err
	})
	return slices.DeleteFunc(published, func(seq int64) bool { return marked[seq] }), err
}
