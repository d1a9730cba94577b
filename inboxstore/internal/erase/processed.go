package erase

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A processed message from a broker may have only its inbox row, whose digest is its only data. ForgetProcessed
// would delete that row, and a redelivery would let the handler write the erased data again. To prevent that, this
// file marks such messages as erased: it inserts a stripped row, one without content, into inbox_stored. That row
// makes ForgetProcessed keep the inbox row, and the purge deletes the two together.

// scannedInboxRow is a row of the statement scan_processed.
type scannedInboxRow struct {
	facts.Ref
	tenant    *string // nil unless the message is processed
	hasDigest bool
}

// scanInboxRows reads the whole inbox table in pages, ordered by consumer and ID, and calls fn for each page.
func (r *call) scanInboxRows(ctx context.Context, fn func([]scannedInboxRow) error) error {
	var last facts.Ref
	for {
		// scan_processed returns the next inbox rows after last, in any state.
		args := []any{last.Consumer, last.Id, scanPageSize}
		page, err := sqlrun.Query(ctx, r.db, "scan_processed", args, func(scan sqlrun.Scan) (row scannedInboxRow, err error) {
			err = scan(&row.Consumer, &row.Id, &row.tenant, &row.hasDigest)
			return row, err
		})
		if err != nil {
			return err
		}

		if err := fn(page); err != nil {
			return err
		}
		if len(page) < scanPageSize {
			return nil
		}
		last = page[len(page)-1].Ref
	}
}

// markProcessed marks the tenant's processed messages that the erasure has not found through their other rows.
func (r *call) markProcessed(ctx context.Context) error {
	// The tenant's rows can be spread thinly over the table, so a page to mark collects those of several scanned pages.
	var selected []facts.Ref
	err := r.scanInboxRows(ctx, func(page []scannedInboxRow) error {
		own, related, err := r.selectProcessed(ctx, page)
		if err != nil {
			return err
		}

		selected = append(selected, own...)
		for len(selected) >= erasePageSize {
			if err := r.markPage(ctx, selected[:erasePageSize]); err != nil {
				return err
			}
			selected = selected[erasePageSize:]
		}

		return r.eraseEach(ctx, related)
	})
	if err != nil {
		return err
	}

	return r.markPage(ctx, selected)
}

// selectProcessed returns the processed messages in page that the erasure covers and has not visited. related lists the
// messages of the erasure's consumer that may have a row under another name, which only their plans can decide.
func (r *call) selectProcessed(ctx context.Context, page []scannedInboxRow) (own, related []facts.Ref, _ error) {
	for _, row := range page {
		isProcessed := row.tenant != nil
		if !isProcessed || r.neededBySpared[row.Ref] {
			continue
		}

		isOwn := r.isInConsumerAndNotCaller(row.Ref)
		mayBeRelated := row.hasDigest && r.mayBeOtherNameOfConsumer(row.Consumer)
		if !isOwn && !mayBeRelated {
			continue
		}

		covered, err := r.coversProcessed(ctx, row.Id, *row.tenant)
		if err != nil {
			return nil, nil, err
		}
		if !covered {
			continue
		}

		r.noteIfReused(row.Ref, "")
		switch {
		case r.visited[row.Ref]:
		case isOwn:
			own = append(own, row.Ref)
		default:
			related = append(related, facts.Ref{Consumer: r.erasure.Consumer, Id: row.Id})
		}
	}

	return own, related, nil
}

// mayBeOtherNameOfConsumer reports whether the erasure has a consumer, and name is that of its dead hook or may be its
// former name.
func (r *call) mayBeOtherNameOfConsumer(name string) bool {
	consumer := r.erasure.Consumer
	return consumer != "" && (name == rowformat.DeadHookConsumer(consumer) || facts.DiffersByService(name, consumer))
}

// coversProcessed reports whether the erasure covers a processed message without stored rows. If the inbox row names a
// tenant, that tenant decides. Otherwise the message is covered if it is a copy of one of the tenant's outbox messages.
// No payload is left to compare, so the ID alone must identify the copy. coversProcessed may query the outbox to find
// out whether other tenants use that ID too.
func (r *call) coversProcessed(ctx context.Context, id, tenant string) (bool, error) {
	source := r.sourceOf(id)
	if tenant != "" || source == nil {
		return tenant == r.erasure.Tenant, nil
	}
	err := source.LoadShared(ctx)
	return source.IdentifiesCopy(), err
}

// markPage marks messages and removes their digests, in one transaction. If another transaction locks one of them for
// too long, markPage leaves them to eraseEach, so that the locked one does not hold up the others.
func (r *call) markPage(ctx context.Context, page []facts.Ref) error {
	if len(page) == 0 {
		return nil
	}

	var marked []facts.Ref
	err := r.db.Do(ctx, func(ctx context.Context) error {
		rowsByID, err := r.readPage(ctx, page)
		if err != nil {
			return err
		}

		isSpared := func(m facts.Ref) bool { return r.erasure.FinishedOnly && hasUnfinished(rowsByID[m.Id], m.Consumer) }
		marked = slices.DeleteFunc(slices.Clone(page), isSpared)

		var marks inboxRowMarks
		for _, m := range marked {
			marks.digests = append(marks.digests, m)

			// A dead hook's row needs no stripped row, because ForgetProcessed never deletes it.
			if rowformat.IsDeadHookConsumer(m.Consumer) {
				continue
			}
			marks.stripped = append(marks.stripped, m)

			// The hook's row can lack the tenant, so it also loses its digest together with the row of its message.
			marks.digests = append(marks.digests, facts.Ref{Consumer: rowformat.DeadHookConsumer(m.Consumer), Id: m.Id})

			var noRenames facts.Renames
			marks.addTenantlessCopies(r.erasure, rowsByID[m.Id].OfConsumer(m.Consumer, m.Id, noRenames))
		}

		return r.locks.Do(ctx, r.locks.Wait, func() error { return r.applyMarks(ctx, marks) })
	}, eraseTxOption(r.erasure))
	if !r.isLockConflict(err) {
		return err
	}

	return r.eraseEach(ctx, marked)
}

// hasUnfinished reports whether a stored row is unfinished or dead, and is deduplicated by the inbox row under name. That
// is the name of its consumer, or of that consumer's dead hook.
func hasUnfinished(rows facts.Rows, name string) bool {
	return slices.ContainsFunc(rows, func(f facts.Row) bool {
		usesName := name == f.Consumer || name == rowformat.DeadHookConsumer(f.Consumer)
		return f.Table == facts.TableStored && !f.IsFinished() && usesName
	})
}
