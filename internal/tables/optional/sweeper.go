package optional

import (
	"context"
	"database/sql"
	"slices"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Sweeper deletes the marks of rows that no longer exist. A mark is an entry in an optional table that
// describes a row of the inbox or the outbox, for example as canceled or erased.
//
// The Sweeper examines all marks in turn, because rows are not deleted in sequence order, and earlier
// releases delete rows but not their marks. The zero value is ready to use.
type Sweeper struct {
	afterSeq   atomic.Int64 // the sequence number after which the next page starts
	reachedEnd atomic.Bool  // whether the current series of purges has reached the last page
}

// Sweep examines the next page of marks, deletes those whose rows are gone, and remembers where the page ended. It
// uses separate transactions. A missing table is not an error.
//
// f must have two statements. "sweep" returns a page of sequence numbers in order, each with whether its row is
// gone. "purge" deletes the marks with the given numbers.
//
// A store calls Sweep after each chunk of its purge, and chunk is the number of rows in that chunk. A page is ten
// times as large, so the marks cannot accumulate. The store purges chunks until one is not full, which is a
// "series", and sets isLastChunk for that final call. Once a call has reached the end of the marks, the following calls
// do nothing until the final one, so that a long series does not read the marks again and again.
func (s *Sweeper) Sweep(ctx context.Context, f *Feature, chunk int, isLastChunk bool) error {
	if s.reachedEnd.Load() && !isLastChunk {
		return nil
	}

	// maxChunk limits the marks that one transaction deletes, and thereby a page to ten such transactions.
	const maxChunk = 1000
	ctx = uow.Detach(ctx)
	size := 10 * max(1, min(chunk, maxChunk))

	type mark struct {
		seq  int64
		gone bool // the mark's row no longer exists
	}

	scanMark := func(scan sqlrun.Scan) (m mark, err error) {
		err = scan(&m.seq, &m.gone)
		return m, err
	}

	page, err := Query(ctx, f, "sweep", []any{s.afterSeq.Load(), size}, scanMark)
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
		if err := deleteMarks(ctx, f, seqs); err != nil {
			return IgnoreUnsupported(err)
		}
	}

	// After the last page, the next sweep starts at the first mark again.
	var after int64
	if len(page) == size {
		after = page[size-1].seq
	}

	s.afterSeq.Store(after)

	// The final call of a series clears reachedEnd, so that the next series sweeps again.
	s.reachedEnd.Store(len(page) < size && !isLastChunk)
	return nil
}

// deleteMarks deletes, in one transaction, those marks of seqs whose rows are still gone.
func deleteMarks(ctx context.Context, f *Feature, seqs []int64) error {
	// The page was read in an earlier transaction, so "purge" checks each mark again. Under Read Committed, that
	// check sees the latest committed rows.
	list := sqlrun.JSON(seqs)
	return f.Do(ctx, func(ctx context.Context, tx Tx) error {
		// A stripped row is what remains of a canceled or erased inbox message after a purge. It exists only for its
		// mark, so "sweep" reports it as gone once its inbox row is deleted. purge_stripped then deletes the stripped
		// row. It must run first, because "purge" deletes only marks without a row. If f lacks purge_stripped,
		// FirstAvailable returns a statement that does nothing.
		if _, err := tx.Exec(ctx, tx.FirstAvailable("purge_stripped"), list); err != nil {
			return err
		}

		_, err := tx.Exec(ctx, "purge", list)
		return err
	}, uow.At(sql.LevelReadCommitted))
}
