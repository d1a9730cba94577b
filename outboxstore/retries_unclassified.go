package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A rejection is unclassified if the publisher's error does not say whether the message or the broker is at fault. An
// outbox row counts all of its rejections together. The table outbox_messages_unclassified (migration 7) records how
// many of them were unclassified, so that the forwarder can exempt those from its default limit of 5 rejections, at
// which a row becomes dead. If the table or its privileges are missing, nothing is exempt.
//
// The statements are in outbox_unclassified.sql.

// maxAssumedUnclassified limits how many rejections are exempt after a failed read of the counts. A row
// therefore becomes dead even if every read fails.
const maxAssumedUnclassified = 1000

// unclassifiedTimeout limits how long claimed rows wait for their counts, because their leases are already running.
const unclassifiedTimeout = 2 * time.Second

// loadUnclassifiedCounts sets unclassifiedRejections in the elements of claimed. It runs no query in an inbox queue,
// which has no such counts, or if no row has been rejected before. It returns no error, because the rows are already
// leased and the forwarder must receive them.
func (r *sqlRetries) loadUnclassifiedCounts(ctx context.Context, claimed []Claimed) {
	if r.unclassifiedCounts == nil {
		return
	}

	var rejectedBefore []int64
	for i := range claimed {
		if claimed[i].Rejections > 0 {
			rejectedBefore = append(rejectedBefore, claimed[i].Lease.Seq)
		}
	}

	if len(rejectedBefore) == 0 {
		return
	}

	// Like the claim, the query stays out of the caller's transaction.
	ctx, cancel := context.WithTimeout(uow.Detach(ctx), unclassifiedTimeout)
	defer cancel()

	// "read" returns the sequence number and the count of each listed row that has a count.
	list := sqlrun.JSON(rejectedBefore)
	counts := map[int64]int{}
	_, err := optional.Query(ctx, r.unclassifiedCounts, "read", []any{list}, func(scan sqlrun.Scan) (seq int64, err error) {
		var n int
		err = scan(&seq, &n)
		counts[seq] = n
		return seq, err
	})

	// ErrUnsupported means that the table or its privileges are missing. counts is then empty, and nothing is exempt.
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		// Assume that all rejections are exempt, so that a failed read does not make a row dead early.
		for i := range claimed {
			claimed[i].unclassifiedRejections = min(claimed[i].Rejections, maxAssumedUnclassified)
		}
		return
	}

	for i := range claimed {
		n := counts[claimed[i].Lease.Seq]

		// A valid count cannot exceed the row's rejections. A higher one is left from before the row's rejections were
		// reset, for example by Republish, and is ignored.
		if n <= claimed[i].Rejections {
			claimed[i].unclassifiedRejections = n
		}
	}
}

// incrementUnclassifiedCounts adds 1 to the count of each rejected row whose rejection is unclassified. list holds all
// requested rejections, and rejected the sequence numbers of those that the transaction of ctx has recorded.
// incrementUnclassifiedCounts fails only if the database has rolled back that transaction.
func (r *sqlRetries) incrementUnclassifiedCounts(ctx context.Context, list []wireLease, rejected []int64) error {
	unclassified := make(map[int64]bool, len(list))
	for _, l := range list {
		unclassified[l.Seq] = l.unclassified
	}

	var unclassifiedSeqs []int64
	for _, seq := range rejected {
		if unclassified[seq] {
			unclassifiedSeqs = append(unclassifiedSeqs, seq)
		}
	}

	// Do uses a savepoint, so that a failure here normally leaves the transaction usable.
	err := r.unclassifiedCounts.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		// A republished row, or one with a reused number, may still have an obsolete count. "reset" deletes each count
		// that is not lower than its row's rejections. A valid count is lower, because only the row includes the
		// current rejection so far.
		//
		// "reset" also runs for the classified rejections, because they would eventually make an obsolete count look
		// valid.
		if err := execForSeqs(ctx, tx, "reset", rejected); err != nil {
			return err
		}
		return execForSeqs(ctx, tx, "add", unclassifiedSeqs)
	})

	// The counts are optional, so a missing table or another failure must not prevent the rejection. But if the whole
	// transaction was rolled back, the rejection is lost too, and the caller must know.
	if errors.Is(err, uow.ErrRollbackOnly) {
		return err
	}

	return nil
}
