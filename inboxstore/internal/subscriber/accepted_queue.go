package subscriber

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// acceptedQueue is a queue of accepted messages. Completing a message updates both inbox_stored and
// inbox_messages.
type acceptedQueue struct {
	sharedSource
	owner *Queues
}

// openQueue returns the source from which a subscriber claims the consumer's accepted messages. It caches the queue,
// so that Accept can wake that subscriber.
func (s *Queues) openQueue(consumer string) queue.Source {
	return acceptedQueue{sharedSource: sharedSource{s.listeners.SubscribeAccepted(consumer)}, owner: s}
}

// Reject counts a failure of each nacked message, which is then retried after its delay.
func (q acceptedQueue) Reject(ctx context.Context, rejections []storage.Rejection) error {
	_, err := q.Queue.Reject(ctx, rejections)
	return err
}

// Complete marks messages as processed.
//
// It is called for acked messages that no handler's transaction has already finished, and reports lost leases in its
// error. The rows are retained until a purge.
func (q acceptedQueue) Complete(ctx context.Context, leases []queue.Lease) error {
	if len(leases) == 0 {
		return nil
	}

	seqs, err := q.owner.completeSeparately(ctx, leases)
	if err != nil {
		return inboxtx.Wrap("complete", err)
	}

	lost := &queue.LostLeasesError{Op: "complete", Asked: len(leases)}
	for _, l := range leases {
		if !seqs[l.Seq] {
			lost.Leases = append(lost.Leases, l)
		}
	}

	if len(lost.Leases) == 0 {
		return nil
	}

	return lost
}

// completeSeparately marks the leased messages as processed in a separate transaction, and returns the row numbers of
// those whose leases were still current. It ignores the cancellation of ctx, because messages that were already handled
// must still be marked as processed.
func (s *Queues) completeSeparately(ctx context.Context, leases []queue.Lease) (seqs map[int64]bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	// MarkProcessedIfLeased disables table scans itself where that is necessary.
	err = s.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		seqs, err = s.dedup.MarkProcessedIfLeased(ctx, leases)
		return err
	})
	return seqs, err
}

// removeFiltered finishes an accepted message that a middleware acked without running the
// handler. In one transaction, it marks the stored row as processed, and deletes the message's failure count and inbox
// row. A later message with the same ID is then not skipped as a duplicate. A message from a broker that is filtered out
// in this way leaves no inbox row either.
func (s *Queues) removeFiltered(ctx context.Context, claim *heldLease) error {
	// Record in claim that a transaction is about to finish its row. EndFence records whether it did.
	claim.BeginFence()

	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		// If the message came through a throttled consumer's intake, delete its inbox row there too.
		if err := s.intakes.DeleteInboxRow(ctx, claim.Stored.Intake); err != nil {
			return err
		}

		current, err := s.finishFilteredRow(ctx, claim)
		if err != nil {
			return err
		}
		if !current { // the lease is lost, so roll back
			return inbox.ErrInFlight
		}

		if err := s.failures.DeleteCount(ctx, claim.Key.Consumer, claim.Key.MessageID); err != nil {
			return err
		}

		return s.dedup.Delete(ctx, claim.Key.Consumer, claim.Key.MessageID)
	})
	claim.EndFence(err == nil)

	return err
}

// finishFilteredRow marks the claimed row as processed or deletes it, in the transaction of ctx. It reports whether
// claim still had its lease.
func (s *Queues) finishFilteredRow(ctx context.Context, claim *heldLease) (current bool, err error) {
	leases := []queue.Lease{claim.Lease}
	outcome, _ := claim.state.Outcome()
	if outcome != delivery.Ignored && !claim.state.SkippedAsCompensated() {
		seqs, err := s.dedup.MarkProcessedIfLeased(ctx, leases)
		return seqs[claim.Lease.Seq], err
	}

	// An ignored message, or the duplicate of a compensated one, leaves no row that would show it as processed. The row
	// is deleted by its lease, because a dead letter can have the same ID; see [dedup.Table.acceptCanMissDeadRows].
	deleted, err := s.db.Exec(ctx, "delete_leased_retries", inboxtx.LeaseList(leases))
	return deleted > 0, err
}
