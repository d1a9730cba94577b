package erase

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// The ID of a "reused-" or "ID#DIGEST" row contains a hash of the payload, from which a reader could confirm a guess. An
// erasure therefore deletes such a message entirely, once the erasure of its original ID keeps a resend from being stored.

// derivedMessage is an erased message whose ID is derived from originalID and its content.
type derivedMessage struct {
	facts.Ref
	originalID string
}

// noteIfReused adds a message with a "reused-" ID to r.derived, even if an earlier erasure has removed its data.
// originalID is "" if it is unknown.
//
// The message may be running. Unlike an "ID#DIGEST" row, it needs no row to keep its handler's error from being stored;
// see requireUnerased.
func (r *call) noteIfReused(m facts.Ref, originalID string) {
	isMessage := !rowformat.IsDeadHookConsumer(m.Consumer)
	if rowformat.IsReused(m.Id) && isMessage && r.isInConsumerAndNotCaller(m) {
		r.derived[m] = cmp.Or(r.derived[m], originalID)
	}
}

// originalIDOfDeletable returns the ID from which c.id is derived. It returns "" if there is none, or if the rows must
// stay. c holds the rows from before the erasure, with their origins.
func originalIDOfDeletable(e inbox.Erasure, c *facts.Message) string {
	// A running handler finds the erasure in these rows. It could otherwise store its error text afterward.
	isLeased := func(f *facts.Row) bool {
		return f != nil && (f.RowState == record.Leased || f.RowState == dedup.Leased)
	}
	if isLeased(c.InboxRow) || slices.ContainsFunc(c.Stored, isLeased) {
		return ""
	}

	isSelectedByOriginalID := e.MessageID != "" && e.MessageID != c.Id
	if rowformat.IsReused(c.Id) && isSelectedByOriginalID {
		return e.MessageID
	}

	for _, row := range c.Stored {
		if ident.IsReusedOf(c.Id, row.Uuid) {
			return row.Uuid
		}

		// A message whose ID a middleware has changed has no digest. Its resend gets this row again, without a look at
		// the delivered ID.
		id := row.Origin.DeliveredID
		isCopy := row.Origin.GeneratedID && id != c.Id && id == ident.MessageIDOfRow(c.Id, row.Origin)
		if isCopy && row.Digest != 0 {
			return id
		}
	}

	return ""
}

// isRedundantAfterErasure reports whether the erased, derived message in c has no purpose beside the rows of its
// original ID.
func isRedundantAfterErasure(c *facts.Message, original *facts.Message) bool {
	// The idempotency key must keep other messages from repeating the effect.
	reservesKey := c.InboxRow != nil && c.InboxRow.IdempotencyKey != ""
	isErased := len(c.Stored) > 0 && !slices.ContainsFunc(c.Stored, hasData)
	if reservesKey || !isErased {
		return false
	}

	if row := original.CurrentRow(); row != nil {
		return row.Erased
	}

	// Without any row, the original ID causes no conflict, so no resend would get the "reused-" ID.
	isUnerasedFormerRow := func(f facts.Row) bool { return f.Digest != 0 && original.Renames.IsRowOfFormerName(c.Consumer, f) }
	hasRow := original.InboxRow != nil || slices.ContainsFunc(original.AllConsumers, isUnerasedFormerRow)
	return rowformat.IsReused(c.Id) && !hasRow
}

// deleteDerived deletes the rows of the derived messages that have become redundant, each in a separate transaction. It
// must follow the erasure of their original IDs.
func (r *call) deleteDerived(ctx context.Context) error {
	if r.erasure.DryRun {
		return nil
	}
	if err := r.findOriginalIDs(ctx); err != nil {
		return err
	}

	for _, ref := range slices.SortedFunc(maps.Keys(r.derived), facts.CompareRefs) {
		m := derivedMessage{Ref: ref, originalID: r.derived[ref]}
		if m.originalID == "" {
			continue
		}

		err := r.db.Do(ctx, func(ctx context.Context) error {
			return r.locks.Do(ctx, r.locks.Wait, func() error { return r.deleteIfRedundant(ctx, m) })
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
func (r *call) findOriginalIDs(ctx context.Context) error {
	byRange := map[string][]facts.Ref{}
	for m, originalID := range r.derived {
		if originalID == "" {
			from := ident.RangeOfReused(m.Id)
			byRange[from] = append(byRange[from], m)
		}
	}
	if len(byRange) == 0 {
		return nil
	}

	return r.scanInboxRows(ctx, func(page []scannedInboxRow) error {
		for _, row := range page {
			from, _ := ident.ReusedRange(row.Id)
			for _, m := range byRange[from] {
				r.derived[m] = row.Id
			}
		}
		return nil
	})
}

func (r *call) deleteIfRedundant(ctx context.Context, m derivedMessage) error {
	c, err := r.facts.ReadMessage(ctx, m.Consumer, m.Id)
	if err != nil {
		return err
	}

	original, err := r.facts.ReadMessage(ctx, m.Consumer, m.originalID)
	if err != nil {
		return err
	}
	if !isRedundantAfterErasure(c, original) {
		return nil
	}

	for _, row := range c.Stored {
		if _, err := r.records.DeleteInQueue(ctx, row.Queue, m.Id); err != nil {
			return err
		}
	}

	for _, f := range c.AllConsumers {
		isOwn := f.Consumer == m.Consumer || f.Consumer == rowformat.DeadHookConsumer(m.Consumer)
		if f.Table != facts.TableInbox || !isOwn || f.IdempotencyKey != "" {
			continue
		}
		if err := r.dedup.Delete(ctx, f.Consumer, m.Id); err != nil {
			return err
		}
	}

	return nil
}

// findReplayed returns the inbox rows in the "reused-" range of the erasure's ID. The inbox row of a replayed
// message outlasts its stored row, by which FindReused finds it.
func (r *call) findReplayed(ctx context.Context) (found []facts.Ref, err error) {
	const pageSize = 10 // the range is usually empty
	db := r.db

	consumers := []string{r.erasure.Consumer}
	if r.erasure.Consumer == "" {
		consumers, err = inboxtx.QueryNames(ctx, db, "list_inbox_consumers")
		if err != nil {
			return nil, err
		}
	}

	scanRow := func(scan sqlrun.Scan) (m facts.Ref, err error) {
		err = scan(&m.Consumer, &m.Id, new(*string), new(bool))
		return m, err
	}

	from, to := ident.ReusedRange(r.erasure.MessageID)
	for _, consumer := range consumers {
		for after := from; ; {
			page, err := sqlrun.All(ctx, db, "scan_processed", []any{consumer, after, pageSize}, scanRow)
			if err != nil {
				return nil, err
			}

			page = slices.DeleteFunc(page, func(m facts.Ref) bool { return m.Consumer != consumer || m.Id >= to })
			found = append(found, page...)
			if len(page) < pageSize {
				break
			}
			after = page[len(page)-1].Id
		}
	}

	return slices.DeleteFunc(found, func(m facts.Ref) bool { return !rowformat.IsReused(m.Id) }), nil
}
