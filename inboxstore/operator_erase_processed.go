package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// A processed message from a broker may have only its inbox row, whose digest is its only data. ForgetProcessed
// would delete that row, and a redelivery would let the handler write the erased data again. To prevent that, this
// file marks such messages as erased: it inserts a stripped row, one without content, into inbox_stored. That row
// makes ForgetProcessed keep the inbox row, and the purge deletes the two together.

// markProcessed marks the tenant's processed messages that the erasure has not found through their other rows. It
// reads the whole inbox table in pages, ordered by consumer and ID, and uses one transaction per page.
func (r *eraser) markProcessed(ctx context.Context) error {
	type scanned struct {
		messageRef
		tenant    *string // nil unless the message is processed
		hasDigest bool
	}

	var last messageRef
	for {
		// scan_processed returns the next inbox rows after last, in any state.
		args := []any{last.consumer, last.id, erasePageSize}
		page, err := sqlrun.Query(ctx, r.operator.db, "scan_processed", args, func(scan sqlrun.Scan) (row scanned, err error) {
			err = scan(&row.consumer, &row.id, &row.tenant, &row.hasDigest)
			return row, err
		})
		if err != nil {
			return err
		}

		var selected []inbox.Key
		for _, row := range page {
			last = row.messageRef

			isProcessed := row.tenant != nil
			if !isProcessed || r.visited[row.messageRef] {
				continue
			}

			isOwn := r.isInConsumerAndNotCaller(row.messageRef)
			mayBeRelated := row.hasDigest && r.mayBeOtherNameOfConsumer(row.consumer)
			if !isOwn && !mayBeRelated {
				continue
			}

			covered, err := r.coversProcessed(ctx, row.id, *row.tenant)
			if err != nil {
				return err
			}
			if !covered {
				continue
			}

			if isOwn {
				selected = append(selected, inbox.Key{Consumer: row.consumer, MessageID: row.id})
				continue
			}

			// The plan for the consumer's message decides whether the row belongs to it.
			if err := r.eraseCandidate(ctx, messageRef{consumer: r.erasure.Consumer, id: row.id}); err != nil {
				return err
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

// mayBeOtherNameOfConsumer reports whether the erasure has a consumer, and name is that of its dead hook or may be its
// former name.
func (r *eraser) mayBeOtherNameOfConsumer(name string) bool {
	consumer := r.erasure.Consumer
	return consumer != "" && (name == rowformat.DeadHookConsumer(consumer) || differsByService(name, consumer))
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

// markPage marks messages and removes their digests, in one transaction. If another transaction locks one of them for
// too long, markPage erases each message separately, so that the locked one does not hold up the others.
func (r *eraser) markPage(ctx context.Context, keys []inbox.Key) error {
	if len(keys) == 0 {
		return nil
	}

	// A dead hook's row needs no stripped row, because ForgetProcessed never deletes it. It can lack the tenant, so it
	// also loses its digest together with the row of its message.
	isHook := func(key inbox.Key) bool { return rowformat.IsDeadHookConsumer(key.Consumer) }
	messages := slices.DeleteFunc(slices.Clone(keys), isHook)
	withHooks := slices.Clone(keys)
	for _, key := range messages {
		withHooks = append(withHooks, inbox.Key{Consumer: rowformat.DeadHookConsumer(key.Consumer), MessageID: key.MessageID})
	}

	err := r.operator.db.Do(ctx, func(ctx context.Context) error {
		return r.operator.withLockWait(ctx, r.operator.dedup.lockWait, func() error {
			if err := r.insertStripped(ctx, messages...); err != nil {
				return err
			}
			return r.eraseDigests(ctx, withHooks...)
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
	if len(keys) == 0 {
		return nil
	}

	_, err := r.operator.db.Exec(ctx, "insert_stripped", messageList(keys))
	return err
}
