package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file implements Erase for a Memory. For each message, planErasure decides what to change, and applyErasure
// changes it: an unfinished or dead message is canceled, and all content and error texts are removed. The inbox row
// stays, so that duplicates are still skipped. It is marked as erased, so that ForgetProcessed keeps it and a rebuild
// cannot write the erased data again. A dry run only returns the plan's counts.
//
// "The mutex" is the one that all components of a Memory share. A message is "locked" while an open transaction
// handles, cancels or reschedules it.

// Erase is like [Store.Erase]. Memory records no attempt history, so an erasure by tenant does not
// find a message that is retrying only through its broker.
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := errors.Join(e.Validate(), m.requireInit()); err != nil {
		return inbox.EraseResult{}, err
	}
	if e.FinishedOnly {
		return inbox.EraseResult{}, fmt.Errorf("inboxstore: Memory does not support Erasure.FinishedOnly; use a Store: %w", errors.ErrUnsupported)
	}

	return m.operator.erase(ctx, e)
}

// erase erases the selected messages. If a handler has called Erase, its own messages are erased when they are
// finished. The others are erased as soon as no transaction locks them. Those that are still locked at the lock
// timeout are counted in progress.lockedCount, and progress.result then returns [inbox.ErrInFlight].
func (o *memoryOperator) erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	const poll = 10 * time.Millisecond
	var progress eraseProgress
	caller := prepareCaller(ctx, o.work, e)
	others := o.erasureCandidates(e)
	for _, own := range caller.messages {
		id := messageIdentity(own.consumer, own.id)
		delete(others, id)

		counts, err := o.eraseCallersMessage(ctx, caller, e, id)
		progress.add(counts)
		if err != nil {
			return progress.result(err)
		}
	}

	// Count before erasing, because eraseUnlocked empties the map others.
	unattributed := o.findUnattributed(ctx, e, others)
	progress.total.Unattributed = len(unattributed)

	// A locked message is tried again until the lock timeout, like a statement that waits for a row lock.
	began := time.Now()
	for {
		if err := o.eraseUnlocked(ctx, e, others, &progress); err != nil {
			return progress.result(err)
		}
		if len(others) == 0 {
			return progress.total, unattributedError(ctx, o.work, e, unattributed)
		}

		waited := time.Since(began)

		// Handlers that erase the same tenant lock each other's messages. All but one give up after half of the
		// timeout, so that their rollbacks let the remaining handler finish; see [eraseCaller.yieldsTo].
		for id := range others {
			if waited > o.dedup.lockWait/2 && caller.yieldsTo(messageRef{consumer: id.consumer, id: id.value}) {
				return progress.result(errYield)
			}
		}

		if waited > o.dedup.lockWait {
			progress.lockedCount = len(others)
			return progress.result(nil)
		}

		timeutil.Sleep(ctx, poll) // the next round reports a canceled ctx
	}
}

// eraseUnlocked erases the messages that no transaction locks, adds them to progress, and deletes them from ids. It
// holds the mutex throughout. Canceling a message unblocks the next one with its ordering key, which a subscriber
// could otherwise start before it is erased too.
func (o *memoryOperator) eraseUnlocked(
	ctx context.Context,
	e inbox.Erasure,
	ids map[identity]bool,
	progress *eraseProgress,
) error {
	o.mu.Lock()
	defer o.mu.Unlock()

	var derived []derivedMessage
	for id := range ids {
		c, plan, err := o.planErasure(ctx, e, id)
		if err != nil {
			return err
		}

		counts, err := o.applyErasure(ctx, e, id)
		if errors.Is(err, errLockWait) {
			continue
		}
		if err != nil {
			return err
		}

		progress.add(counts)
		delete(ids, id)

		originalID := originalIDOfDeletable(e, c)
		if originalID != "" && plan.changesRows() && !e.DryRun {
			derived = append(derived, derivedMessage{messageRef: messageRef{consumer: c.consumer, id: c.id}, originalID: originalID})
		}
	}

	for _, m := range derived {
		if err := o.deleteIfRedundant(ctx, m); err != nil {
			return err
		}
	}

	return nil
}

// deleteIfRedundant deletes an erased message whose ID contains a hash of its payload, unless it is still needed. The
// caller holds the mutex.
func (o *memoryOperator) deleteIfRedundant(ctx context.Context, m derivedMessage) error {
	rows, err := o.factsLocked(ctx, m.id)
	if err != nil {
		return err
	}

	originalRows, err := o.factsLocked(ctx, m.originalID)
	if err != nil {
		return err
	}

	var noRenames renameTimes
	c := rows.rowsOfConsumer(m.consumer, m.id, noRenames)
	if !c.isRedundantAfterErasure(originalRows.rowsOfConsumer(m.consumer, m.originalID, noRenames)) {
		return nil
	}

	if c.inboxRow != nil {
		o.dedup.remove(o.dedup.rows[messageIdentity(m.consumer, m.id)])
	}
	o.originals = slices.DeleteFunc(o.originals, func(row memoryOriginal) bool {
		return row.Consumer == m.consumer && row.Envelope.Message.UUID == m.id
	})
	return nil
}

// erasureCandidates returns the messages that match the erasure's consumer and message ID. Their tenant is checked
// later, by the plan. The result includes the rows that hold the message under a derived ID: "reused-" rows, which hold
// other payloads with its ID, and copies with an ID of the form "ID#DIGEST".
func (o *memoryOperator) erasureCandidates(e inbox.Erasure) map[identity]bool {
	found := o.selectMessages(e.Consumer, func(id string) bool { return coversID(e, id) })
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range o.records.copiesOfID(e.Consumer, e.MessageID) {
		found[id] = true
	}
	return found
}

// selectMessages returns the messages whose ID is selected. An empty consumer selects all consumers.
func (o *memoryOperator) selectMessages(consumer string, selected func(id string) bool) map[identity]bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	found := map[identity]bool{}
	add := func(owner, id string) {
		if (consumer == "" || consumer == owner) && selected(id) {
			found[messageIdentity(owner, id)] = true
		}
	}

	for _, row := range o.dedup.rows {
		add(row.key.Consumer, row.key.MessageID)

		// The record of a dead hook can be all that remains of the consumer's message.
		if consumer != "" && row.key.Consumer == rowformat.DeadHookConsumer(consumer) {
			add(consumer, row.key.MessageID)
		}
	}

	for id := range o.records.retrying {
		add(id.consumer, id.value)
	}

	for id := range o.records.dead {
		add(id.consumer, id.value)
	}

	for id := range o.records.failures {
		add(id.consumer, id.value)
	}

	for _, row := range o.originals {
		add(row.Consumer, row.Envelope.Message.UUID)
	}

	return found
}

// findUnattributed returns the messages in ids that an erasure by tenant misses although they may belong to the tenant.
// These are retrying or dead messages that were stored before a middleware could compute their tenant. A message with a
// committed inbox row is not counted, because the plan takes the tenant from that row. Erase reports the number as
// [inbox.EraseResult.Unattributed].
func (o *memoryOperator) findUnattributed(ctx context.Context, e inbox.Erasure, ids map[identity]bool) (found []messageRef) {
	if e.Tenant == "" {
		return nil
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	for id := range ids {
		r := o.records.retryingOrDead(id)
		row := o.dedup.rows[id]
		tenantUnknown := r != nil && r.key.Tenant == "" && mayHaveTenant(r.origin, r.key.IdempotencyKey != "")
		hasCommittedInboxRow := row != nil && row.lockedBy == nil
		if !tenantUnknown || hasCommittedInboxRow {
			continue
		}

		// A plan that is not empty means that another row has revealed the tenant. An error is ignored here,
		// because the erasure itself plans again and reports it.
		if _, plan, _ := o.planErasure(ctx, e, id); plan.isEmpty() {
			found = append(found, messageRef{consumer: id.consumer, id: id.value})
		}
	}

	return found
}

// eraseCallersMessage schedules the erasure of a message that the caller of Erase is handling, and returns the counts
// that it will have. Erasing the message now would have to wait for the caller's own transaction, or cancel the message
// under its handler. The erasure therefore follows the commit that finishes the message. Erase has returned by then, so
// an error in planning that erasure is dropped.
func (o *memoryOperator) eraseCallersMessage(
	ctx context.Context,
	caller eraseCaller,
	e inbox.Erasure,
	id identity,
) (inbox.EraseResult, error) {
	o.mu.Lock()
	_, plan, err := o.planErasure(ctx, e, id)
	o.mu.Unlock()

	// A handler's message will be processed by then, and needs no cancellation. A dead hook's message will be dead,
	// and is canceled as planned.
	if caller.Mode != delivery.InDeadHook {
		plan = plan.asIfFinished()
	}

	if err != nil {
		return plan.counts, err
	}
	if e.DryRun {
		return plan.counts, nil
	}

	eraseAfterCommit := func(ctx context.Context) error {
		return backend.Of(o.work).AfterEnd(ctx, func(committed bool) {
			o.mu.Lock()
			defer o.mu.Unlock()

			_, plan, err := o.planErasure(context.WithoutCancel(ctx), e, id)
			if !committed || err != nil {
				return
			}

			// A transaction's callbacks run in reverse order, so the callback that unlocks the handler's new inbox
			// row has not run yet. The plan ignores locked rows, and has therefore not asked to mark this one as
			// erased.
			row := o.dedup.rows[id]
			isNewInboxRow := row != nil && row.lockedBy != nil && row.accepted == nil
			if isNewInboxRow {
				plan.needsStrippedRow = e.Tenant == "" || e.Tenant == row.key.Tenant
			}
			if isNewInboxRow && plan.needsStrippedRow {
				plan.digests = append(plan.digests, row.key)
			}

			o.eraseRows(id, plan)
		})
	}

	switch caller.Mode {
	case delivery.InDeadHook: // Bury marks the message as dead after the commit, and then runs this function
		caller.Defer(func(ctx context.Context) error {
			_, err := o.eraseMessage(context.WithoutCancel(ctx), e, id)
			return err
		})

	case delivery.InLease: // the transaction that finishes the message has not begun yet
		deferred := caller.Defer(eraseAfterCommit)
		if !deferred { // the handler has returned in the meantime
			return o.eraseMessage(ctx, e, id)
		}

	default: // ctx carries the transaction that finishes the message
		err = eraseAfterCommit(ctx)
	}

	return plan.counts, err
}

// planErasure returns the consumer's rows of a message, and the changes that e requires for them. It changes nothing.
// The caller holds the mutex.
func (o *memoryOperator) planErasure(
	ctx context.Context,
	e inbox.Erasure,
	id identity,
) (*messageRows, erasePlan, error) {
	rows, err := o.factsLocked(ctx, id.value)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return nil, erasePlan{}, err
	}

	// A Memory records neither renames nor attempts.
	var noRenames renameTimes
	var noAttempts map[string]int

	c := rows.rowsOfConsumer(id.consumer, id.value, noRenames)
	return c, planErasure(e, c, noAttempts), nil
}

// eraseMessage erases one message. It returns errLockWait if a transaction locks the message.
func (o *memoryOperator) eraseMessage(ctx context.Context, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.applyErasure(ctx, e, id)
}

// applyErasure erases one message now, and returns the counts. It returns errLockWait if a transaction locks the
// message. If the caller's own transaction is canceling or rescheduling the message, the erasure follows that
// commit instead. The caller holds the mutex.
func (o *memoryOperator) applyErasure(ctx context.Context, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	c, plan, err := o.planErasure(ctx, e, id)
	if err != nil {
		return plan.counts, err
	}
	if e.DryRun || !plan.changesRows() {
		return plan.counts, nil
	}

	// changes.pending holds the calls of Cancel and Reschedule whose transactions are still open.
	if i := slices.IndexFunc(o.changes.pending, func(c *memoryChange) bool { return c.identity() == id }); i >= 0 {
		return o.eraseAfterChange(ctx, o.changes.pending[i], e, plan)
	}

	row := o.dedup.rows[id]
	if row != nil && row.isLocked() {
		return inbox.EraseResult{}, errLockWait
	}

	// The inbox row records the cancellation, so a message without one gets one first. markCanceled sets
	// row.accepted, also for a message from a broker.
	if plan.cancels {
		// The cancellation would keep a displaced dead message under a "reused-" ID.
		if slices.ContainsFunc(plan.rows, func(f *fact) bool { return f.displaced && f.state == storedDead }) {
			delete(o.records.dead, id)
		}

		if row == nil {
			row = o.insertErasedInboxRows(c, plan.tenant)
		}
		o.markCanceled(id)
		row.accepted.erase()
		row.key.Digest = 0

		// The canceled message may have blocked others with its ordering key.
		o.queue.wakeLocked(id.consumer)
	}

	o.eraseRows(id, plan)
	return plan.counts, nil
}

// eraseAfterChange handles a message that an uncommitted Cancel or Reschedule, change, has locked. If change belongs to
// the transaction of ctx, waiting for it would never end. eraseAfterChange then schedules the erasure for that commit,
// and returns the counts that it will have. It returns errLockWait if another transaction locks the message. The caller
// holds the mutex.
func (o *memoryOperator) eraseAfterChange(
	ctx context.Context,
	change *memoryChange,
	e inbox.Erasure,
	plan erasePlan,
) (inbox.EraseResult, error) {
	conn, err := o.work.Conn(ctx)
	ownChange := err == nil && conn == change.conn // an error means that ctx has no transaction
	if !ownChange {
		return inbox.EraseResult{}, errLockWait
	}

	row := o.dedup.rows[change.identity()]
	lockedByOther := row != nil && row.lockedBy != nil && row.lockedBy != change.conn
	if lockedByOther {
		return inbox.EraseResult{}, errLockWait
	}

	// Erase has returned by the time of the commit, so no caller remains to receive the counts or an error. Until the
	// transaction ends, a pendingErasure also makes other deliveries of the message wait.
	change.pendingErasure = func() { _, _ = o.applyErasure(context.WithoutCancel(ctx), e, change.identity()) }

	// If the caller's transaction cancels the message, the erasure does not count as canceling it.
	cancelsMessage := func(c *memoryChange) bool { return c.cancel && c.identity() == change.identity() }
	if slices.ContainsFunc(o.changes.pending, cancelsMessage) {
		plan = plan.asIfFinished()
	}

	return plan.counts, nil
}

// eraseRows removes the data of a message that is processed or canceled, as plan selects it. It deletes the failure
// count and any dead row or retry, and empties the accepted message and the originals, which are the versions that
// EditDead has saved before an edit. With plan.needsStrippedRow, it also flags the inbox row as erased. The caller holds
// the mutex.
func (o *memoryOperator) eraseRows(id identity, plan erasePlan) {
	if plan.deletesFailureCount {
		delete(o.records.failures, id)
	}

	row := o.dedup.rows[id]
	for _, f := range plan.rows {
		switch {
		case f.isOriginal:
			i := slices.IndexFunc(o.originals, func(row memoryOriginal) bool { return row.Seq == f.Seq })
			original := &o.originals[i]
			original.Envelope = erasedEnvelope(original.Envelope)
			original.LastError = ""
			original.erased = true
		case f.state == storedDead:
			delete(o.records.dead, id)
		case f.queue != id.consumer: // the row is in the consumer's retry queue
			delete(o.records.retrying, id)
		case row != nil && row.accepted != nil:
			row.accepted.erase()
		}
	}

	// A processed message from a broker has only its inbox row. An entry without content gives it a place for the
	// erased flag.
	if plan.needsStrippedRow {
		o.moveDisplacedDead(id)
		o.markErased(row)
	}

	for _, key := range plan.digests {
		o.dedup.rows[messageIdentityOf(key)].key.Digest = 0
	}
}

// markErased gives a processed inbox row an entry without content that has the erased flag. The caller holds the lock.
func (o *memoryOperator) markErased(row *memoryRow) {
	row.accepted = &memoryAccepted{
		envelope: duplicateWithoutContent(row.key).Envelope,
		seq:      o.records.nextSeq(),
		finished: true,
		erased:   true,
		stripped: true,
	}
}

// insertErasedInboxRows inserts committed inbox rows for a message that is being erased and has none, such as a
// retrying or dead message. They make every redelivery a duplicate, so that no handler writes the erased data again.
// There is one row for each ID under which the message is deduplicated. insertErasedInboxRows returns the row with the
// message's own ID. The caller holds the mutex.
func (o *memoryOperator) insertErasedInboxRows(c *messageRows, tenant string) *memoryRow {
	keys := []inbox.Key{{Consumer: c.consumer, MessageID: c.id, Tenant: tenant}}
	current := c.currentRow()
	if current != nil {
		keys = c.keys(current)
	}

	isDead := current != nil && current.state == storedDead
	for _, key := range keys {
		// rowOf matches by ID or by idempotency key. If it finds a row, that row may be another message's with the
		// same key, so only the ID is reserved. A dead message reserves no key either, so that a corrected message
		// can use it.
		if o.dedup.rowOf(key) != nil || isDead {
			key.IdempotencyKey = ""
		}
		if o.dedup.rowOf(key) != nil {
			continue
		}

		row := &memoryRow{key: key, ids: identities(key), recordedAt: time.Now()}
		for _, id := range row.ids {
			o.dedup.rows[id] = row
		}

		// The caller erases only the row with the message's own ID.
		if key.MessageID != c.id {
			row.key.Digest = 0
			o.markErased(row)
		}
	}

	return o.dedup.rowOf(inbox.Key{Consumer: c.consumer, MessageID: c.id})
}

// erase removes the content, and marks the message as erased.
func (a *memoryAccepted) erase() {
	a.envelope = erasedEnvelope(a.envelope)
	a.erased = true
}

// erasedEnvelope returns e without the fields that an erasure removes.
func erasedEnvelope(e outboxstore.Envelope) outboxstore.Envelope {
	e.Message = message.NewMessage(e.Message.UUID, []byte{})
	e.ContentType = ""
	e.Source = ""
	e.OrderingKey = ""
	return e
}
