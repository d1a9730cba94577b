package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A row counts all of its rejections. The table of migration 7 records how many of them were
// unclassified errors, which the forwarder exempts from the default limit of 5. If the table or its
// privileges are missing, nothing is exempt.

// maxAssumedUnclassified limits how many rejections are exempt after a failed read of the counts. A row
// therefore becomes dead even if every read fails.
const maxAssumedUnclassified = 1000

// unclassifiedTimeout limits how long claimed rows wait for their counts.
const unclassifiedTimeout = 2 * time.Second

// readUnclassified adds the counts to claimed rows. It runs no query unless a row has failed before.
func (s *Store) readUnclassified(ctx context.Context, claimed []Claimed) {
	if s.queue != nil {
		return
	}
	var failed []int64
	for i := range claimed {
		if claimed[i].Rejections > 0 {
			failed = append(failed, claimed[i].Lease.Seq)
		}
	}
	if len(failed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(uow.Detach(ctx), unclassifiedTimeout)
	defer cancel()
	list, _ := encodeList(failed) // cannot fail for integers
	counts := map[int64]int{}
	_, err := optional.Query(ctx, s.optional.unclassified, "read", []any{list}, func(rows uow.Rows) (seq int64, err error) {
		var n int
		err = rows.Scan(&seq, &n)
		counts[seq] = n
		return seq, err
	})
	for i := range claimed {
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			claimed[i].unclassified = min(claimed[i].Rejections, maxAssumedUnclassified)
		} else if n := counts[claimed[i].Lease.Seq]; n <= claimed[i].Rejections { // a higher count predates a reset of the row
			claimed[i].unclassified = n
		}
	}
}

// countUnclassified updates the counts of the rows that the transaction of ctx has rejected. It
// fails only if the database has rolled back that transaction.
func (s *Store) countUnclassified(ctx context.Context, list []wireLease, rejected []int64) error {
	if s.queue != nil || len(rejected) == 0 {
		return nil
	}
	unclassified := make(map[int64]bool, len(list))
	for _, l := range list {
		unclassified[l.Seq] = l.unclassified
	}
	var seqs []int64
	for _, seq := range rejected {
		if unclassified[seq] {
			seqs = append(seqs, seq)
		}
	}
	err := s.optional.unclassified.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		if err := execList(ctx, tx, "reset", rejected); err != nil {
			return err
		}
		return execList(ctx, tx, "add", seqs)
	})
	if errors.Is(err, uow.ErrRollbackOnly) {
		return err
	}
	return nil
}

// purgeUnclassified is like [Store.purgeMarks], for the counts.
func (s *Store) purgeUnclassified(ctx context.Context, chunk int, last bool) error {
	if s.queue != nil {
		return nil
	}
	return s.optional.unclassifiedSweeper.Sweep(ctx, s.optional.unclassified, chunk, last)
}
