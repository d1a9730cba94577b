package erase

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/cancel"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file erases many messages with a few statements. It plans a page of messages as eraseMessage plans one, and
// applies the plans of the plain ones together; see isPlain. The steps and the order of the locks are those of
// applyErasure. Whatever is unusual, locked or changing is left to eraseOne, which waits for locks and starts again.

// erasePageSize is the greatest number of messages that one transaction erases.
const erasePageSize = 250

// plannedMessage is a message's rows, as they were read without locks, and the plan for them.
type plannedMessage struct {
	*facts.Message
	plan erasePlan
}

// erasePage erases messages in the given order, and adds them to the result.
func (r *call) erasePage(ctx context.Context, page []facts.Ref) error {
	// The statements take their lists as JSON, which cannot hold the arbitrary bytes that another program may have written.
	isBinary := func(m facts.Ref) bool { return !utf8.ValidString(m.Consumer) || !utf8.ValidString(m.ID) }
	if len(page) == 1 || slices.ContainsFunc(page, isBinary) {
		return r.eraseSingly(ctx, page)
	}

	planned, err := r.planPage(ctx, page)
	if err != nil {
		return err
	}

	// Only consecutive plain messages share a transaction, because the order matters; see eraseScanned.
	var plain []plannedMessage
	for _, m := range planned {
		switch {
		case r.erasure.DryRun || !m.plan.changesRows():
			r.addToResult(m.Ref(), m.plan)

		case m.isPlain():
			plain = append(plain, m)

		default:
			if err := r.erasePlain(ctx, plain); err != nil {
				return err
			}
			plain = nil

			if err := r.eraseOne(ctx, m.Ref()); err != nil {
				return err
			}
		}
	}

	return r.erasePlain(ctx, plain)
}

// eraseSingly erases each message in a separate transaction, and stops at the first error.
func (r *call) eraseSingly(ctx context.Context, messages []facts.Ref) error {
	for _, m := range messages {
		if err := r.eraseOne(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// planPage reads and plans messages, without locks.
func (r *call) planPage(ctx context.Context, page []facts.Ref) (planned []plannedMessage, err error) {
	err = r.db.Do(ctx, func(ctx context.Context) error {
		planned = nil // the transaction may be retried
		rowsByID, err := r.readPage(ctx, page)
		if err != nil {
			return err
		}

		renames, err := r.facts.ReadRenames(ctx)
		if err != nil {
			return err
		}

		attempts, err := r.countListedAttempts(ctx, page)
		if err != nil {
			return err
		}

		for _, m := range page {
			// Planning and locking change the facts, and several consumers can have the same ID.
			rows := slices.Clone(rowsByID[m.ID]).OfConsumer(m.Consumer, m.ID, renames)
			plan, err := r.planMessage(ctx, r.erasure, rows, attempts[m])
			if err != nil {
				return err
			}
			planned = append(planned, plannedMessage{Message: rows, plan: plan})
		}
		return nil
	}, uow.ReadOnly())

	return planned, err
}

// readPage returns the rows of all consumers for the IDs of the messages, in the transaction of ctx.
func (r *call) readPage(ctx context.Context, page []facts.Ref) (map[string]facts.Rows, error) {
	var ids []string
	for _, m := range page {
		ids = append(ids, m.ID)
	}
	return r.facts.ReadAll(ctx, ids)
}

// countListedAttempts returns the number of recorded attempts of each message, by tenant.
func (r *call) countListedAttempts(ctx context.Context, page []facts.Ref) (map[facts.Ref]map[string]int, error) {
	counts := map[facts.Ref]map[string]int{}
	return counts, r.db.Each(ctx, "count_listed_attempts", []any{refList(page)}, func(scan sqlrun.Scan) error {
		var m facts.Ref
		var tenant string
		var n int
		if err := scan(&m.Consumer, &m.ID, &tenant, &n); err != nil {
			return err
		}

		if counts[m] == nil {
			counts[m] = map[string]int{}
		}
		counts[m][tenant] = n
		return nil
	})
}

// isPlain reports whether the plan only cancels and empties the message's one stored row, if it has any, and marks its
// inbox rows. Such plans do not affect each other, and move or delete no row.
func (m plannedMessage) isPlain() bool {
	hasDerivedID := rowformat.IsReused(m.ID) || digestIDPattern.MatchString(m.ID)
	if hasDerivedID || len(m.Stored) > 1 || len(m.plan.rows) != len(m.Stored) {
		return false
	}

	// A message that only its broker has needs a new row for its cancellation.
	if len(m.Stored) == 0 {
		return !m.plan.cancels
	}

	row := m.Stored[0]
	switch {
	case row.IsOriginal, row.Displaced, row.RowState == record.Leased:
		return false
	case row.IsFinished():
		return !m.plan.cancels
	case m.InboxRow == nil: // the new inbox row gets the tenant of the stored row
		return m.plan.cancels && row.Tenant == m.plan.tenant
	default:
		return m.plan.cancels && m.InboxRow.RowState == dedup.Accepted
	}
}

// erasePlain erases plain messages in one transaction. If one of them is locked or has changed, it erases each
// separately, so that this one does not hold up the others.
func (r *call) erasePlain(ctx context.Context, messages []plannedMessage) error {
	if len(messages) == 0 {
		return nil
	}

	var refs []facts.Ref
	for _, m := range messages {
		refs = append(refs, m.Ref())
	}

	// The transaction holds the locks of many messages, so it soon gives up. Statements take whole milliseconds.
	wait := max(r.locks.Wait/10, time.Millisecond)
	err := r.db.Do(ctx, func(ctx context.Context) error {
		return r.locks.Do(ctx, wait, func() error { return r.applyPlain(ctx, messages, refs) })
	}, eraseTxOption(r.erasure))

	isDeadlock := r.db.Work().Class(err) == dialect.Retryable
	if r.isLockConflict(err) || isDeadlock {
		return r.eraseSingly(ctx, refs)
	}
	if err != nil {
		return err
	}

	for _, m := range messages {
		r.addToResult(m.Ref(), m.plan)
	}
	return nil
}

// applyPlain is applyErasure for several plain messages. refs lists the same messages.
func (r *call) applyPlain(ctx context.Context, messages []plannedMessage, refs []facts.Ref) error {
	if err := r.deleteFailureCounts(ctx, messages); err != nil {
		return err
	}

	var seqs []int64
	for _, m := range messages {
		for _, row := range m.Stored {
			seqs = append(seqs, row.Seq)
		}
	}

	if err := r.lockPlain(ctx, messages, seqs); err != nil {
		return err
	}

	reread, err := r.readPage(ctx, refs)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(messages, func(m plannedMessage) bool { return !m.IsUnchangedIn(reread[m.ID]) }) {
		return cancel.ErrRowsChanged
	}

	canceled := slices.DeleteFunc(slices.Clone(messages), func(m plannedMessage) bool { return !m.plan.cancels })
	if err := r.cancelPlain(ctx, canceled); err != nil {
		return err
	}

	if len(seqs) > 0 {
		if _, err := r.db.Exec(ctx, "erase_listed", inboxtx.SeqList(seqs...)); err != nil {
			return err
		}
	}

	var marks inboxRowMarks
	for _, m := range messages {
		marks.addMessage(r.erasure, m.Message, m.plan)
	}
	if err := r.applyMarks(ctx, marks); err != nil {
		return err
	}

	_, err = r.execListed(ctx, "delete_listed_attempts", refs, r.erasure.Tenant)
	return err
}

// deleteFailureCounts does what LockAndDeleteCount and LockConflictsOf do in applyErasure.
func (r *call) deleteFailureCounts(ctx context.Context, messages []plannedMessage) error {
	var counts []facts.Ref
	for _, m := range messages {
		if m.plan.locksFailureCount() {
			counts = append(counts, m.Ref())
		}
		counts = append(counts, facts.Ref{Consumer: failures.ConflictLockName(m.Consumer), ID: m.ID})
	}

	if _, err := r.execListed(ctx, "lock_failures", counts); err != nil {
		return err
	}

	_, err := r.execListed(ctx, "delete_failures", counts)
	return err
}

// lockPlain locks the messages' stored rows, which have the numbers seqs, and loads their origins. It returns
// cancel.ErrRowsChanged if a row is locked or gone.
func (r *call) lockPlain(ctx context.Context, messages []plannedMessage, seqs []int64) error {
	if len(seqs) == 0 {
		return nil
	}

	metadataOf := map[int64]string{}
	err := r.db.Each(ctx, "lock_available", []any{inboxtx.SeqList(seqs...)}, func(scan sqlrun.Scan) error {
		var seq int64
		var metadata string
		err := scan(&seq, &metadata)
		metadataOf[seq] = metadata
		return err
	})
	if err != nil {
		return err
	}
	if len(metadataOf) < len(seqs) {
		return cancel.ErrRowsChanged
	}

	for _, m := range messages {
		for _, row := range m.Stored {
			_, row.Origin = rowformat.Parse(row.Queue, m.ID, nil, metadataOf[row.Seq])
		}
	}
	return nil
}

// cancelPlain is cancelErased for several plain messages, whose rows are locked.
func (r *call) cancelPlain(ctx context.Context, messages []plannedMessage) error {
	if len(messages) == 0 {
		return nil
	}

	if err := r.insertInboxRows(ctx, messages); err != nil {
		return err
	}

	// The messages share one time, so that few statements record them. It must not precede any of their rows.
	now := slices.MaxFunc(messages, func(a, b plannedMessage) int { return a.Now.Compare(b.Now) }).Now

	type inboxRowUpdate struct {
		from string // the state of the rows
		at   int64
	}
	updates := map[inboxRowUpdate][]facts.Ref{}
	consumers := map[string]bool{}
	var seqs []int64
	for _, m := range messages {
		m.Now = now
		update := inboxRowUpdate{from: dedup.Processed, at: m.InboxRowTime().UnixMicro()}
		if m.InboxRow != nil {
			update.from = m.InboxRow.RowState
		}

		updates[update] = append(updates[update], m.Ref())
		consumers[m.Consumer] = true
		seqs = append(seqs, m.Stored[0].Seq)
	}

	for update, refs := range updates {
		updated, err := r.execListed(ctx, "set_listed_processed", refs, update.from, update.at)
		if err != nil {
			return err
		}

		// A broker's delivery of an accepted message takes its inbox row without locking the stored row.
		if update.from == dedup.Accepted && int(updated) < len(refs) {
			return cancel.ErrRowsChanged
		}
	}

	// The canceled messages may have blocked others with their ordering keys.
	for consumer := range consumers {
		r.listeners.WakeAfterCommit(ctx, consumer)
	}

	_, err := r.db.Exec(ctx, "cancel_listed", inboxtx.SeqList(seqs...), now.UnixMicro())
	return err
}

// insertInboxRows inserts the inbox rows that the messages lack, so that their redeliveries are skipped. It returns
// cancel.ErrRowsChanged if a message needs more than one, or if its ID or idempotency key is taken. reserveErasedKey handles
// those cases.
func (r *call) insertInboxRows(ctx context.Context, messages []plannedMessage) error {
	var rows []retries.RecordJSON
	taken := map[dedup.Identity]bool{}
	for _, m := range messages {
		if m.InboxRow != nil {
			continue
		}

		row := m.Stored[0]
		keys := m.Keys(row)
		if len(keys) > 1 {
			return cancel.ErrRowsChanged
		}

		key := erasedKey(keys[0], row, m.plan.tenant)
		for _, id := range dedup.Identities(key) {
			if taken[id] {
				return cancel.ErrRowsChanged
			}
			taken[id] = true
		}

		listed := retries.RecordJSON{Seq: row.Seq}
		if key.IdempotencyKey != "" {
			listed.Keyed = 1
		}
		rows = append(rows, listed)
	}

	if len(rows) == 0 {
		return nil
	}

	inserted, err := r.retries.InsertInboxRows(ctx, rows)
	if err != nil {
		return err
	}
	if len(inserted) < len(rows) {
		return cancel.ErrRowsChanged
	}

	return nil
}
