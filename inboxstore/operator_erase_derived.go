package inboxstore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// The ID of a "reused-" or "ID#DIGEST" row contains a hash of the payload, from which a reader could confirm a guess. An
// erasure therefore deletes such a message entirely, once the erasure of its original ID keeps a resend from being stored.

// derivedMessage is an erased message whose ID is derived from originalID and its content.
type derivedMessage struct {
	messageRef
	originalID string
}

// noteIfReused adds a message with a "reused-" ID to r.derived, even if an earlier erasure has removed its data.
// originalID is "" if it is unknown.
//
// The message may be running. Unlike an "ID#DIGEST" row, it needs no row to keep its handler's error from being stored;
// see requireUnerased.
func (r *eraser) noteIfReused(m messageRef, originalID string) {
	isMessage := !rowformat.IsDeadHookConsumer(m.consumer)
	if rowformat.IsReused(m.id) && isMessage && r.isInConsumerAndNotCaller(m) {
		r.derived[m] = cmp.Or(r.derived[m], originalID)
	}
}

// originalIDOfDeletable returns the ID from which c.id is derived. It returns "" if there is none, or if the rows must
// stay. c holds the rows from before the erasure, with their origins.
func originalIDOfDeletable(e inbox.Erasure, c *messageRows) string {
	// A running handler finds the erasure in these rows. It could otherwise store its error text afterward.
	isLeased := func(f *fact) bool { return f != nil && (f.state == storedLeased || f.state == inboxLeased) }
	if isLeased(c.inboxRow) || slices.ContainsFunc(c.stored, isLeased) {
		return ""
	}

	isSelectedByOriginalID := e.MessageID != "" && e.MessageID != c.id
	if rowformat.IsReused(c.id) && isSelectedByOriginalID {
		return e.MessageID
	}

	for _, row := range c.stored {
		if ident.IsReusedOf(c.id, row.uuid) {
			return row.uuid
		}

		// A message whose ID a middleware has changed has no digest. Its resend gets this row again, without a look at
		// the delivered ID.
		id := row.origin.DeliveredID
		isCopy := row.origin.GeneratedID && id != c.id && id == ident.MessageIDOfRow(c.id, row.origin)
		if isCopy && row.digest != 0 {
			return id
		}
	}

	return ""
}

// isRedundantAfterErasure reports whether the erased, derived message in c has no purpose beside the rows of its
// original ID.
func isRedundantAfterErasure(c *messageRows, original *messageRows) bool {
	// The idempotency key must keep other messages from repeating the effect.
	reservesKey := c.inboxRow != nil && c.inboxRow.IdempotencyKey != ""
	isErased := len(c.stored) > 0 && !slices.ContainsFunc(c.stored, hasData)
	if reservesKey || !isErased {
		return false
	}

	if row := original.currentRow(); row != nil {
		return row.Erased
	}

	// Without any row, the original ID causes no conflict, so no resend would get the "reused-" ID.
	isUnerasedFormerRow := func(f fact) bool { return f.digest != 0 && original.renames.isRowOfFormerName(c.consumer, f) }
	hasRow := original.inboxRow != nil || slices.ContainsFunc(original.allConsumers, isUnerasedFormerRow)
	return rowformat.IsReused(c.id) && !hasRow
}

// deleteDerived deletes the rows of the derived messages that have become redundant, each in a separate transaction. It
// must follow the erasure of their original IDs.
func (r *eraser) deleteDerived(ctx context.Context) error {
	if r.erasure.DryRun {
		return nil
	}
	if err := r.findOriginalIDs(ctx); err != nil {
		return err
	}

	for _, ref := range slices.SortedFunc(maps.Keys(r.derived), compareMessages) {
		m := derivedMessage{messageRef: ref, originalID: r.derived[ref]}
		if m.originalID == "" {
			continue
		}

		err := r.db.Do(ctx, func(ctx context.Context) error {
			return r.locks.withLockWait(ctx, r.locks.wait, func() error { return r.deleteIfRedundant(ctx, m) })
		}, eraseTxOption(r.erasure))
		if err != nil {
			return err
		}
	}
	return nil
}

// findOriginalIDs completes r.derived for the "reused-" messages whose stored rows no longer name their original IDs. A
// "reused-" ID starts with a hash of that ID, so the function reads the inbox table once more, and hashes each ID.
//
// An ID that no inbox row confirms stays unknown, because it could be the application's own.
func (r *eraser) findOriginalIDs(ctx context.Context) error {
	byRange := map[string][]messageRef{}
	for m, originalID := range r.derived {
		if originalID == "" {
			from := ident.RangeOfReused(m.id)
			byRange[from] = append(byRange[from], m)
		}
	}
	if len(byRange) == 0 {
		return nil
	}

	return r.scanInboxRows(ctx, func(page []scannedInboxRow) error {
		for _, row := range page {
			from, _ := ident.ReusedRange(row.id)
			for _, m := range byRange[from] {
				r.derived[m] = row.id
			}
		}
		return nil
	})
}

func (r *eraser) deleteIfRedundant(ctx context.Context, m derivedMessage) error {
	c, err := r.facts.readMessage(ctx, m.consumer, m.id)
	if err != nil {
		return err
	}

	original, err := r.facts.readMessage(ctx, m.consumer, m.originalID)
	if err != nil {
		return err
	}
	if !isRedundantAfterErasure(c, original) {
		return nil
	}

	for _, row := range c.stored {
		if _, err := r.records.deleteInQueue(ctx, row.queue, m.id); err != nil {
			return err
		}
	}

	for _, f := range c.allConsumers {
		isOwn := f.Consumer == m.consumer || f.Consumer == rowformat.DeadHookConsumer(m.consumer)
		if f.table != tableInbox || !isOwn || f.IdempotencyKey != "" {
			continue
		}
		if err := r.dedup.deleteInboxRow(ctx, f.Consumer, m.id); err != nil {
			return err
		}
	}

	return nil
}

// findReplayed returns the inbox rows in the "reused-" range of the erasure's ID. The inbox row of a replayed
// message outlasts its stored row, by which findReused finds it.
func (r *eraser) findReplayed(ctx context.Context) (found []messageRef, err error) {
	const pageSize = 10 // the range is usually empty
	db := r.db

	consumers := []string{r.erasure.Consumer}
	if r.erasure.Consumer == "" {
		consumers, err = queryConsumers(ctx, db, "list_inbox_consumers")
		if err != nil {
			return nil, err
		}
	}

	scanRow := func(scan sqlrun.Scan) (m messageRef, err error) {
		err = scan(&m.consumer, &m.id, new(*string), new(bool))
		return m, err
	}

	from, to := ident.ReusedRange(r.erasure.MessageID)
	for _, consumer := range consumers {
		for after := from; ; {
			page, err := sqlrun.All(ctx, db, "scan_processed", []any{consumer, after, pageSize}, scanRow)
			if err != nil {
				return nil, err
			}

			page = slices.DeleteFunc(page, func(m messageRef) bool { return m.consumer != consumer || m.id >= to })
			found = append(found, page...)
			if len(page) < pageSize {
				break
			}
			after = page[len(page)-1].id
		}
	}

	return slices.DeleteFunc(found, func(m messageRef) bool { return !rowformat.IsReused(m.id) }), nil
}
