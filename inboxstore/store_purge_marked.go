package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The mark of a canceled or erased message must last as long as its inbox row, and needs the stored
// row. After Retention.Stored, that row is therefore stripped instead of deleted: it loses its
// content, and its finish time becomes the Unix epoch. Later purges start after that time, so they
// do not read the stripped rows again. Earlier releases simply delete them.

// isStripped reports whether the row remains only for its mark.
func (f fact) isStripped() bool { return f.state == recordProcessed && f.finished.Unix() <= 0 }

// purgeStored deletes or strips up to limit expired rows of processed messages, and returns their
// number. Without access to the marks, it deletes all of them.
func (s *Store) purgeStored(ctx context.Context, age int64, limit int) (n int64, err error) {
	err = s.optional.cancel.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		if !tx.Has("expired") || !tx.Has("strip") || !tx.Has("delete_expired") {
			return errors.ErrUnsupported
		}
		seqs := map[string][]int64{}
		err := tx.Each(ctx, "expired", []any{age, limit}, func(rows uow.Rows) error {
			var seq, marked int64
			err := rows.Scan(&seq, &marked)
			statement := "delete_expired"
			if marked > 0 {
				statement = "strip"
			}
			seqs[statement] = append(seqs[statement], seq)
			return err
		})
		for statement, list := range seqs {
			if n += int64(len(list)); err == nil {
				_, err = tx.Exec(ctx, statement, seqList(list...))
			}
		}
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return s.exec(ctx, "purge_stored", recordProcessed, age, limit)
	}
	return n, err
}

// expire removes the content of a finished message after Retention.Stored. Like a stripped row, a
// canceled or erased message keeps its mark.
func (r *memoryRow) expire() {
	if a := r.accepted; a.canceled || a.erased {
		a.envelope, a.stripped = erasedEnvelope(a.envelope), true
		return
	}
	r.accepted = nil
}
