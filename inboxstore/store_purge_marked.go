package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/purge"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The mark of a canceled or erased message must last as long as its inbox row, and needs the stored
// row. After Retention.Stored, that row is therefore stripped instead of deleted: it loses its
// content, and its finish time becomes the Unix epoch. Later purges start after that time, so they
// do not read the stripped rows again. Earlier releases simply delete them.

// isStripped reports whether the row remains only for its mark.
func (f fact) isStripped() bool { return f.state == recordProcessed && f.finished.Unix() <= 0 }

// purgeStored deletes or strips a chunk of expired rows of processed messages, and returns their
// number. Without access to the marks, it deletes all of them.
func (s *Store) purgeStored(ctx context.Context, c *purge.Chunk) (n int64, err error) {
	err = s.optional.cancel.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
		resumes := s.purgeSQL.Has("lock_stored")
		if !resumes && !tx.Has("expired") || !tx.Has("strip") || !tx.Has("delete_expired") {
			return errors.ErrUnsupported
		}
		var marked int64
		seqs := map[string][]int64{}
		add := func(row purge.Cursor) {
			statement := "delete_expired"
			if marked > 0 {
				statement = "strip"
			}
			seqs[statement] = append(seqs[statement], row.Seq)
		}
		if resumes {
			_, err = s.purgeSQL.Scan(ctx, c, "lock_stored", []any{c.From.Seq}, []any{&marked}, add)
		} else {
			err = tx.Each(ctx, "expired", []any{c.Age.Microseconds(), c.Limit}, func(rows uow.Rows) error {
				var row purge.Cursor
				err := rows.Scan(&row.Seq, &marked)
				add(row)
				return err
			})
		}
		for statement, list := range seqs {
			if n += int64(len(list)); err == nil {
				_, err = tx.Exec(ctx, statement, seqList(list...))
			}
		}
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return s.purgeFinished(ctx, c, recordProcessed)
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
