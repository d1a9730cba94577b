package outboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// mark records that a row in the state [Forwarded] was canceled or erased.
type mark struct{ canceled, erased bool }

// marks returns the marks of the given rows, read in the transaction of ctx if there is one. It
// returns no marks if their table is unavailable.
func (s *Store) marks(ctx context.Context, seqs []int64) (map[int64]mark, error) {
	if len(seqs) == 0 || s.queue != nil {
		return nil, nil
	}
	list, err := encodeList(seqs)
	if err != nil {
		return nil, err
	}
	marks := map[int64]mark{}
	_, err = optional.Query(ctx, s.optional.cancel, "marks", []any{list}, func(scan sqlrun.Scan) (seq int64, err error) {
		var m mark
		err = scan(&seq, &m.canceled, &m.erased)
		marks[seq] = m
		return seq, err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	return marks, err
}

// applyMarks calls apply for each item that has a mark. seq returns the item's sequence number, and
// whether it can have a mark.
func applyMarks[T any](ctx context.Context, s *Store, items []T, seq func(*T) (int64, bool), apply func(*T, mark)) error {
	var seqs []int64
	for i := range items {
		if n, ok := seq(&items[i]); ok {
			seqs = append(seqs, n)
		}
	}
	marks, err := s.marks(ctx, seqs)
	if err != nil {
		return fmt.Errorf("read marks: %w", err)
	}
	for i := range items {
		if n, ok := seq(&items[i]); ok && marks[n] != (mark{}) {
			apply(&items[i], marks[n])
		}
	}
	return nil
}

func (s *Store) markRows(ctx context.Context, rows []Row) error {
	return applyMarks(uow.Detach(ctx), s, rows,
		func(r *Row) (int64, bool) { return r.Seq, r.State == Forwarded || r.State == Edited },
		func(r *Row, m mark) { r.Canceled, r.Erased = m.canceled, m.erased })
}

// purgeMarks deletes the next page of marks whose rows are gone. last is true for the last call
// of a series of purges.
func (s *Store) purgeMarks(ctx context.Context, chunk int, last bool) error {
	if s.queue != nil {
		return nil
	}
	return s.optional.sweeper.Sweep(ctx, s.optional.cancel, chunk, last)
}

// execList runs a statement whose first argument is a list of sequence numbers, unless the list is
// empty.
func execList(ctx context.Context, tx optional.Tx, statement string, seqs []int64, more ...any) error {
	list, err := encodeList(seqs)
	if err != nil || len(seqs) == 0 {
		return err
	}
	_, err = tx.Exec(ctx, statement, append([]any{list}, more...)...)
	return err
}
