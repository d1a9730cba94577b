package optional

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// IgnoreUnsupported returns nil if err reports an unavailable feature, and otherwise err.
func IgnoreUnsupported(err error) error {
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// A Sweeper deletes the marks of canceled and erased rows that no longer exist. It examines all
// marks in turn, because rows are not deleted in sequence order, and earlier releases delete rows
// but not their marks. The zero value is ready to use.
type Sweeper struct {
	after atomic.Int64 // the sequence number after which the next page starts
}

// Sweep examines the next page of marks, with the statements "sweep" and "purge" of f. A page is ten
// times as large as chunk, the number of rows that a purge deletes, so the marks cannot accumulate.
// A missing table is not an error.
func (s *Sweeper) Sweep(ctx context.Context, f *Feature, chunk int) error {
	const maxChunk = 1000
	ctx = uow.Detach(ctx)
	size := 10 * max(1, min(chunk, maxChunk))
	type mark struct {
		seq  int64
		gone bool
	}
	page, err := Query(ctx, f, "sweep", []any{s.after.Load(), size}, func(rows uow.Rows) (m mark, err error) {
		err = rows.Scan(&m.seq, &m.gone)
		return m, err
	})
	if err != nil {
		return IgnoreUnsupported(err)
	}
	var gone []int64
	for _, m := range page {
		if m.gone {
			gone = append(gone, m.seq)
		}
	}
	for seqs := range slices.Chunk(gone, maxChunk) {
		list, _ := json.Marshal(seqs) // cannot fail for integers
		err := f.Do(ctx, func(ctx context.Context, tx Tx) error {
			if tx.Has("purge_stripped") { // rows that remain only for their marks
				if _, err := tx.Exec(ctx, "purge_stripped", string(list)); err != nil {
					return err
				}
			}
			_, err := tx.Exec(ctx, "purge", string(list))
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return IgnoreUnsupported(err)
		}
	}
	var last int64 // start again after the last page
	if len(page) == size {
		last = page[size-1].seq
	}
	s.after.Store(last)
	return nil
}
