package inboxstore

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/dialect"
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
	*messageRows
	plan erasePlan
}

// erasePage erases messages in the given order, and adds them to the result.
func (r *eraser) erasePage(ctx context.Context, page []messageRef) error {
	// The statements take their lists as JSON, which cannot hold the arbitrary bytes that another program may have written.
	isBinary := func(m messageRef) bool { return !utf8.ValidString(m.consumer) || !utf8.ValidString(m.id) }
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
			r.addToResult(m.ref(), m.plan)

		case m.isPlain():
			plain = append(plain, m)

		default:
			if err := r.erasePlain(ctx, plain); err != nil {
				return err
			}
			plain = nil

			if err := r.eraseOne(ctx, m.ref()); err != nil {
				return err
			}
		}
	}

	return r.erasePlain(ctx, plain)
}

// eraseSingly erases each message in a separate transaction, and stops at the first error.
func (r *eraser) eraseSingly(ctx context.Context, messages []messageRef) error {
	for _, m := range messages {
		if err := r.eraseOne(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// planPage reads and plans messages, without locks.
func (r *eraser) planPage(ctx context.Context, page []messageRef) (planned []plannedMessage, err error) {
	err = r.db.Do(ctx, func(ctx context.Context) error {
		planned = nil // the transaction may be retried
		rowsByID, err := r.readPage(ctx, page)
		if err != nil {
			return err
		}

		renames, err := r.facts.readRenames(ctx)
		if err != nil {
			return err
		}

		attempts, err := r.countListedAttempts(ctx, page)
		if err != nil {
			return err
		}

		for _, m := range page {
			// Planning and locking change the facts, and several consumers can have the same ID.
			rows := slices.Clone(rowsByID[m.id]).rowsOfConsumer(m.consumer, m.id, renames)
			plan, err := r.planMessage(ctx, r.erasure, rows, attempts[m])
			if err != nil {
				return err
			}
			planned = append(planned, plannedMessage{messageRows: rows, plan: plan})
		}
		return nil
	}, uow.ReadOnly())

	return planned, err
}

// readPage returns the rows of all consumers for the IDs of the messages, in the transaction of ctx.
func (r *eraser) readPage(ctx context.Context, page []messageRef) (map[string]facts, error) {
	var ids []string
	for _, m := range page {
		ids = append(ids, m.id)
	}
	return r.facts.readAll(ctx, ids)
}

// countListedAttempts returns the number of recorded attempts of each message, by tenant.
func (r *eraser) countListedAttempts(ctx context.Context, page []messageRef) (map[messageRef]map[string]int, error) {
	counts := map[messageRef]map[string]int{}
	return counts, r.db.Each(ctx, "count_listed_attempts", []any{refList(page)}, func(scan sqlrun.Scan) error {
		var m messageRef
		var tenant string
		var n int
		if err := scan(&m.consumer, &m.id, &tenant, &n); err != nil {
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
	hasDerivedID := rowformat.IsReused(m.id) || digestIDPattern.MatchString(m.id)
	if hasDerivedID || len(m.stored) > 1 || len(m.plan.rows) != len(m.stored) {
		return false
	}

	// A message that only its broker has needs a new row for its cancellation.
	if len(m.stored) == 0 {
		return !m.plan.cancels
	}

	row := m.stored[0]
	switch {
	case row.isOriginal, row.displaced, row.state == storedLeased:
		return false
	case row.isFinished():
		return !m.plan.cancels
	case m.inboxRow == nil: // the new inbox row gets the tenant of the stored row
		return m.plan.cancels && row.Tenant == m.plan.tenant
	default:
		return m.plan.cancels && m.inboxRow.state == inboxAccepted
	}
}

// erasePlain erases plain messages in one transaction. If one of them is locked or has changed, it erases each
// separately, so that this one does not hold up the others.
func (r *eraser) erasePlain(ctx context.Context, messages []plannedMessage) error {
	if len(messages) == 0 {
		return nil
	}

	var refs []messageRef
	for _, m := range messages {
		refs = append(refs, m.ref())
	}

	// The transaction holds the locks of many messages, so it soon gives up. Statements take whole milliseconds.
	wait := max(r.locks.wait/10, time.Millisecond)
	err := r.db.Do(ctx, func(ctx context.Context) error {
		return r.locks.withLockWait(ctx, wait, func() error { return r.applyPlain(ctx, messages, refs) })
	}, eraseTxOption(r.erasure))

	isDeadlock := r.db.Work().Class(err) == dialect.Retryable
	if r.isLockConflict(err) || isDeadlock {
		return r.eraseSingly(ctx, refs)
	}
	if err != nil {
		return err
	}

	for _, m := range messages {
		r.addToResult(m.ref(), m.plan)
	}
	return nil
}

// applyPlain is applyErasure for several plain messages. refs lists the same messages.
func (r *eraser) applyPlain(ctx context.Context, messages []plannedMessage, refs []messageRef) error {
	if err := r.deleteFailureCounts(ctx, messages); err != nil {
		return err
	}

	var seqs []int64
	for _, m := range messages {
		for _, row := range m.stored {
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
	if slices.ContainsFunc(messages, func(m plannedMessage) bool { return !m.isUnchangedIn(reread[m.id]) }) {
		return errRowsChanged
	}

	canceled := slices.DeleteFunc(slices.Clone(messages), func(m plannedMessage) bool { return !m.plan.cancels })
	if err := r.cancelPlain(ctx, canceled); err != nil {
		return err
	}

	if len(seqs) > 0 {
		if _, err := r.db.Exec(ctx, "erase_listed", seqList(seqs...)); err != nil {
			return err
		}
	}

	var marks inboxRowMarks
	for _, m := range messages {
		marks.addMessage(r.erasure, m.messageRows, m.plan)
	}
	if err := r.applyMarks(ctx, marks); err != nil {
		return err
	}

	_, err = r.execListed(ctx, "delete_listed_attempts", refs, r.erasure.Tenant)
	return err
}

// deleteFailureCounts does what lockAndDeleteFailureCount and lockConflictsOf do in applyErasure.
func (r *eraser) deleteFailureCounts(ctx context.Context, messages []plannedMessage) error {
	var counts []messageRef
	for _, m := range messages {
		if m.plan.locksFailureCount() {
			counts = append(counts, m.ref())
		}
		counts = append(counts, messageRef{consumer: conflictLockName(m.consumer), id: m.id})
	}

	if _, err := r.execListed(ctx, "lock_failures", counts); err != nil {
		return err
	}

	_, err := r.execListed(ctx, "delete_failures", counts)
	return err
}

// lockPlain locks the messages' stored rows, which have the numbers seqs, and loads their origins. It returns
// errRowsChanged if a row is locked or gone.
func (r *eraser) lockPlain(ctx context.Context, messages []plannedMessage, seqs []int64) error {
	if len(seqs) == 0 {
		return nil
	}

	metadataOf := map[int64]string{}
	err := r.db.Each(ctx, "lock_available", []any{seqList(seqs...)}, func(scan sqlrun.Scan) error {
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
		return errRowsChanged
	}

	for _, m := range messages {
		for _, row := range m.stored {
			_, row.origin = rowformat.Parse(row.queue, m.id, nil, metadataOf[row.Seq])
		}
	}
	return nil
}

// cancelPlain is cancelErased for several plain messages, whose rows are locked.
func (r *eraser) cancelPlain(ctx context.Context, messages []plannedMessage) error {
	if len(messages) == 0 {
		return nil
	}

	if err := r.insertInboxRows(ctx, messages); err != nil {
		return err
	}

	// The messages share one time, so that few statements record them. It must not precede any of their rows.
	now := slices.MaxFunc(messages, func(a, b plannedMessage) int { return a.now.Compare(b.now) }).now

	type inboxRowUpdate struct {
		from string // the state of the rows
		at   int64
	}
	updates := map[inboxRowUpdate][]messageRef{}
	consumers := map[string]bool{}
	var seqs []int64
	for _, m := range messages {
		m.now = now
		update := inboxRowUpdate{from: inboxProcessed, at: m.inboxRowTime().UnixMicro()}
		if m.inboxRow != nil {
			update.from = m.inboxRow.state
		}

		updates[update] = append(updates[update], m.ref())
		consumers[m.consumer] = true
		seqs = append(seqs, m.stored[0].Seq)
	}

	for update, refs := range updates {
		updated, err := r.execListed(ctx, "set_listed_processed", refs, update.from, update.at)
		if err != nil {
			return err
		}

		// A broker's delivery of an accepted message takes its inbox row without locking the stored row.
		if update.from == inboxAccepted && int(updated) < len(refs) {
			return errRowsChanged
		}
	}

	// The canceled messages may have blocked others with their ordering keys.
	for consumer := range consumers {
		r.listeners.wakeAfterCommit(ctx, consumer)
	}

	_, err := r.db.Exec(ctx, "cancel_listed", seqList(seqs...), now.UnixMicro())
	return err
}

// insertInboxRows inserts the inbox rows that the messages lack, so that their redeliveries are skipped. It returns
// errRowsChanged if a message needs more than one, or if its ID or idempotency key is taken. reserveErasedKey handles
// those cases.
func (r *eraser) insertInboxRows(ctx context.Context, messages []plannedMessage) error {
	var rows []recordJSON
	taken := map[identity]bool{}
	for _, m := range messages {
		if m.inboxRow != nil {
			continue
		}

		row := m.stored[0]
		keys := m.keys(row)
		if len(keys) > 1 {
			return errRowsChanged
		}

		key := erasedKey(keys[0], row, m.plan.tenant)
		for _, id := range identities(key) {
			if taken[id] {
				return errRowsChanged
			}
			taken[id] = true
		}

		listed := recordJSON{Seq: row.Seq}
		if key.IdempotencyKey != "" {
			listed.Keyed = 1
		}
		rows = append(rows, listed)
	}

	if len(rows) == 0 {
		return nil
	}

	inserted := 0
	err := r.db.Each(ctx, "insert_inbox_rows_of_stored", []any{sqlrun.JSON(rows)}, func(sqlrun.Scan) error {
		inserted++
		return nil
	})
	if err != nil {
		return err
	}
	if inserted < len(rows) {
		return errRowsChanged
	}

	return nil
}
