package dedup

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A delayed retry is stale if its delivery has lost the lease on its row. The message may have ended
// meanwhile and left no inbox row. For example, another replica may have run the dead hook, or a redelivery from the
// broker may have processed the message before Purge deleted its rows. The stale retry would then look like a new
// message. TryBegin therefore returns inbox.InFlight for it, and the handler does not run.

// retryClaim returns the subscriber's lease on the message if it is being delivered from the retry queue, and nil
// otherwise. The lease of a subscriber on another unit of work does not count.
//
// If key has no Claim, as is usual for a retry, the lease comes from opts.Claims, or else from the delivery in ctx.
func retryClaim(ctx context.Context, work *uow.UnitOfWork, key inbox.Key, opts delivery.BeginOptions) *rowclaim.Claim {
	if key.Claim == nil {
		key.Claim = opts.Claims[key.MessageID]
	}
	claim := rowclaim.OfMessage(ctx, key)
	if claim == nil || !claim.InRetryQueue || !claim.BelongsTo(work) {
		return nil
	}
	return claim
}

// undoInsertIfStale reports whether key belongs to a stale retry. If so, it also deletes
// the inbox row that the caller has just inserted. Call it after that insert: an earlier check
// could miss a Purge that runs just before the insert.
func (s *Table) undoInsertIfStale(
	ctx context.Context,
	key inbox.Key,
	opts delivery.BeginOptions,
) (stale bool, err error) {
	claim := retryClaim(ctx, s.db.Work(), key, opts)
	if claim == nil {
		return false, nil
	}

	args := []any{key.Consumer, key.MessageID, claim.Lease.Seq, claim.Lease.Receipt}
	stillLeased, err := s.db.Row(ctx, "is_retry_leased", args, new(int))
	if err != nil {
		return false, err
	}
	if stillLeased || claim.IsAcked() {
		return false, nil
	}

	// Delete the new row, so that it cannot commit and mark a message as processed whose handler has not run.
	err = s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		return s.Delete(ctx, key.Consumer, key.MessageID)
	})(ctx)
	return true, err
}
