package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// A processed message from a broker may have only its inbox row, so it has no data to erase. But ForgetProcessed
// would delete that row, and a redelivery would let the handler write the erased data again. To prevent that, this
// file marks such messages as erased: it inserts a stripped row, one without content, into inbox_stored. That row
// makes ForgetProcessed keep the inbox row, and the purge deletes the two together.

// markProcessed marks the tenant's processed messages that the erasure has not found through their other rows. It
// reads the whole inbox table in pages, ordered by consumer and ID, and uses one transaction per page.
func (r *eraser) markProcessed(ctx context.Context) error {
	type scanned struct {
		messageRef
		tenant *string // nil unless the message is processed
	}

	var last messageRef
	for {
		// scan_processed returns the next inbox rows after last, in any state.
		args := []any{last.consumer, last.id, erasePageSize}
		page, err := sqlrun.Query(ctx, r.operator.db, "scan_processed", args, func(scan sqlrun.Scan) (row scanned, err error) {
			err = scan(&row.consumer, &row.id, &row.tenant)
			return row, err
		})
		if err != nil {
			return err
		}

		var selected []inbox.Key
		for _, row := range page {
			last = row.messageRef

			isProcessed := row.tenant != nil
			if !isProcessed || r.visited[row.messageRef] || !r.isInConsumerAndNotCaller(row.messageRef) {
				continue
			}

			// A dead hook's row needs no stripped row, because ForgetProcessed never deletes it.
			if rowformat.IsDeadHookConsumer(row.consumer) {
				continue
			}

			covered, err := r.coversProcessed(ctx, row.id, *row.tenant)
			if err != nil {
				return err
			}
			if covered {
				selected = append(selected, inbox.Key{Consumer: row.consumer, MessageID: row.id})
			}
		}

		if err := r.markPage(ctx, selected); err != nil {
			return err
		}
		if len(page) < erasePageSize {
			return nil
		}
	}
}

// coversProcessed reports whether the erasure covers a processed message without stored rows. If the inbox row names a
// tenant, that tenant decides. Otherwise the message is covered if it is a copy of one of the tenant's outbox messages.
// No payload is left to compare, so the ID alone must identify the copy. coversProcessed may query the outbox to find
// out whether other tenants use that ID too.
func (r *eraser) coversProcessed(ctx context.Context, id, tenant string) (bool, error) {
	source := r.sourceOf(id)
	if tenant != "" || source == nil {
		return tenant == r.erasure.Tenant, nil
	}
	err := source.LoadShared(ctx)
	return source.IdentifiesCopy(), err
}

// markPage marks messages in one transaction. If another transaction locks one of them for too long, markPage erases
// each message separately, so that the locked one does not hold up the others.
func (r *eraser) markPage(ctx context.Context, keys []inbox.Key) error {
	if len(keys) == 0 {
		return nil
	}

	err := r.operator.db.Do(ctx, func(ctx context.Context) error {
		return r.operator.withLockWait(ctx, r.operator.dedup.lockWait, func() error {
			return r.insertStripped(ctx, keys...)
		})
	}, eraseTxOption(r.erasure))
	if !r.isLockConflict(err) {
		return err
	}

	for _, key := range keys {
		if err := r.eraseCandidate(ctx, messageRef{consumer: key.Consumer, id: key.MessageID}); err != nil {
			return err
		}
	}

	return nil
}

// insertStripped inserts a stripped, erased row for each processed message. It skips a message that already has a row
// in its consumer's main queue, because that queue holds only one row per ID.
func (r *eraser) insertStripped(ctx context.Context, keys ...inbox.Key) error {
	_, err := r.operator.db.Exec(ctx, "insert_stripped", messageList(keys))
	return err
}
