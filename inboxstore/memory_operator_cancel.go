package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Cancel and Reschedule for a Memory. Both can be part of the application's transaction, but a
// Memory cannot undo a change to its queues. A call therefore has two steps. First it adds a pending memoryChange,
// which acts as a lock on the message, and checks that the message has not started. After the commit, applyChanges
// makes the actual change. A rollback only removes the pending entry.
//
// "The lock" is the mutex that all components of a Memory share.

// memoryChange is a call of Cancel or Reschedule. It locks its message, and takes effect when its
// transaction commits.
type memoryChange struct {
	changeRequest
	conn      uow.Conn
	committed bool
	ended     chan struct{}

	// pendingErasure is set if the same transaction has also erased the message, and performs that erasure. It runs
	// under the lock, after the change has taken effect.
	pendingErasure func()
}

func (r changeRequest) identity() identity { return messageIdentity(r.consumer, r.id) }

// memoryChanges holds the calls of Cancel and Reschedule that have not taken effect yet, in order.
// Only memoryOperator modifies it. Other components read it to find locked messages.
type memoryChanges struct{ pending []*memoryChange }

// hasPendingFor reports whether a message of the consumer has a pending change. The queues claim none of the consumer's
// messages meanwhile, so that the message cannot start before the change takes effect. The caller holds the lock.
func (cs *memoryChanges) hasPendingFor(consumer string) bool {
	return slices.ContainsFunc(cs.pending, func(c *memoryChange) bool { return c.consumer == consumer })
}

// Cancel is like [Store.Cancel]. The consumer's stored messages are not claimed until the
// transaction of ctx ends.
func (m *Memory) Cancel(ctx context.Context, consumer, messageID string) (inbox.ChangeResult, error) {
	r := changeRequest{consumer: consumer, id: messageID, cancel: true}
	if err := m.Validate(); err != nil {
		return inbox.ChangeResult{}, errors.Join(r.validate(), err)
	}
	return m.operator.cancelOrReschedule(ctx, r)
}

// cancelOrReschedule implements Cancel and Reschedule. It locks the message and checks its state. To cancel a message
// in the retry queue, it also inserts inbox rows; see reserveRetryKeys. The change itself follows the commit, in
// [memoryOperator.applyChanges].
func (o *memoryOperator) cancelOrReschedule(
	ctx context.Context,
	r changeRequest,
) (result inbox.ChangeResult, err error) {
	if err := r.validate(); err != nil {
		return result, err
	}

	err = o.work.Do(sqlrun.JoinOrDetach(ctx, o.work), func(ctx context.Context) error {
		change, err := o.addPendingChange(ctx, r)
		if err != nil {
			return err
		}

		state, err := o.stateSeenBy(ctx, change)
		if err != nil {
			return err
		}
		if !isChangeable(state) {
			return tooLateError(state)
		}

		result = r.changedResult(state)
		if !r.cancel {
			return nil
		}

		return o.reserveRetryKeys(ctx, change)
	})

	// A tooLateError has served to roll back the change. For the caller, a message that is too late to change is a
	// result and not an error.
	var late tooLateError
	if errors.As(err, &late) {
		return r.unchangedResult(inbox.State(late)), nil
	}

	if err != nil {
		return inbox.ChangeResult{}, r.wrap(err)
	}

	return result, nil
}

// Reschedule is like [Store.Reschedule]. The consumer's stored messages are not claimed until the
// transaction of ctx ends.
func (m *Memory) Reschedule(ctx context.Context, consumer, messageID string, due time.Time) (inbox.ChangeResult, error) {
	r := changeRequest{consumer: consumer, id: messageID, due: due}
	if err := m.Validate(); err != nil {
		return inbox.ChangeResult{}, errors.Join(r.validate(), err)
	}
	return m.operator.rescheduleWithCopies(ctx, r)
}

// rescheduleWithCopies changes the due time of a message and of its copies. A copy is a further retrying row for the
// same message, stored under an ID of the form "ID#DIGEST" because it could not share the message's row.
func (o *memoryOperator) rescheduleWithCopies(ctx context.Context, r changeRequest) (inbox.ChangeResult, error) {
	result, err := o.cancelOrReschedule(ctx, r)
	if err != nil {
		return result, err
	}
	if !result.InTime {
		return result, nil
	}

	o.mu.Lock()
	ids := o.records.copiesOfID(r.consumer, r.id)
	o.mu.Unlock()

	for _, id := range ids { // a copy would otherwise run early
		if _, err := o.cancelOrReschedule(ctx, changeRequest{consumer: r.consumer, id: id.value, due: r.due}); err != nil {
			return result, err
		}
	}

	return result, nil
}

// addPendingChange adds a pending change, and registers endChange for the end of the transaction. It first waits, for at
// most the lock timeout, until no other transaction has a pending change of the same message.
func (o *memoryOperator) addPendingChange(ctx context.Context, r changeRequest) (*memoryChange, error) {
	conn, err := o.work.Conn(ctx)
	if err != nil {
		return nil, err
	}

	change := &memoryChange{changeRequest: r, conn: conn, ended: make(chan struct{})}
	if err := backend.Of(o.work).AfterEnd(ctx, func(committed bool) { o.endChange(change, committed) }); err != nil {
		return nil, fmt.Errorf("the memory store needs a transaction that the unit of work started, not a joined transaction: %w", err)
	}

	timeout := time.NewTimer(o.dedup.lockWait)
	defer timeout.Stop()

	for {
		o.mu.Lock()
		i := slices.IndexFunc(o.changes.pending, func(c *memoryChange) bool {
			return c.identity() == r.identity() && c.conn != conn
		})
		if i < 0 {
			o.changes.pending = append(o.changes.pending, change)
			o.mu.Unlock()
			return change, nil
		}

		ended := o.changes.pending[i].ended
		o.mu.Unlock()

		select {
		case <-ended:
		case <-timeout.C:
			return nil, errLockWait
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// stateSeenBy returns the state of a locked message, as the change's transaction sees it. Any other pending change of
// the message belongs to that transaction, because addPendingChange has waited for the rest. A pending cancellation
// therefore counts as done.
func (o *memoryOperator) stateSeenBy(ctx context.Context, change *memoryChange) (inbox.State, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	id := change.identity()
	isEarlierCancel := func(c *memoryChange) bool { return c != change && c.identity() == id && c.cancel }
	if slices.ContainsFunc(o.changes.pending, isEarlierCancel) {
		return inbox.StateCanceled, nil
	}

	rows, err := o.factsLocked(ctx, change.id)
	if err != nil {
		return "", err
	}

	// A claimed message can still be changed until its delivery starts.
	notStarted := func(f fact) bool { return !o.queue.hasStarted(id, f.queue) }
	var noRenames renameTimes // a Memory does not track the rows of former consumer names
	state := rows.rowsOfConsumer(change.consumer, change.id, noRenames).stateIfUnclaimed(notStarted)

	// factsLocked omits uncommitted writes, but a transaction must see its own. If it has inserted the inbox row through
	// Accept, the message is accepted. If it has inserted or fenced the row to handle the message, the message is
	// processed.
	row := o.dedup.rows[id]
	if row == nil {
		return state, nil
	}

	lockedByCaller := row.lockedBy == change.conn
	fencedByCaller := row.accepted != nil && row.accepted.fencedBy == change.conn
	switch {
	case lockedByCaller && row.isAccepted():
		return inbox.StateAccepted, nil
	case lockedByCaller, fencedByCaller:
		return inbox.StateHandled, nil
	default:
		return state, nil
	}
}

// reserveRetryKeys inserts the inbox rows for a message in the retry queue that is being canceled. Such a message has
// no inbox row, so its broker could redeliver it and the handler would run despite the cancellation. The new rows
// make every redelivery a duplicate. There is one row for each ID under which the message is deduplicated. An
// accepted message already has its inbox row, and needs nothing.
func (o *memoryOperator) reserveRetryKeys(ctx context.Context, change *memoryChange) error {
	row, err := o.retryRow(change)
	if err != nil {
		return err
	}
	if row == nil {
		return nil
	}

	c := &messageRows{consumer: change.consumer, id: change.id}
	return c.reserveKeys(row, func(key inbox.Key) error { return o.reserveKey(ctx, change, key) })
}

// reserveKey inserts the inbox row for one key of a message that is being canceled. If another, accepted message
// already has that key, reserveKey cancels it too, because it would otherwise run instead of the canceled message.
// It returns a tooLateError if a delivery with the key is running or has been processed.
func (o *memoryOperator) reserveKey(ctx context.Context, change *memoryChange, key inbox.Key) error {
	row, outcome, err := o.dedup.insertOrWait(ctx, change.conn, key)
	if errors.Is(err, errLockWait) {
		return tooLateError(inbox.StateRunning)
	}
	if err != nil {
		return err
	}

	if outcome == inbox.InFlight {
		return tooLateError(inbox.StateRunning)
	}
	if outcome != inbox.Duplicate {
		return nil
	}

	first := o.dedup.describeOriginal(change.conn, row, key)

	// A different message has the ID under which an "ID#DIGEST" row would run. That row then never could.
	if first.MessageID != change.id && first.Conflict {
		return nil
	}

	// The conflicting row belongs to another message.
	if first.MessageID != change.id {
		cancel := changeRequest{consumer: key.Consumer, id: first.MessageID, cancel: true}
		if err := requireInTime(o.cancelOrReschedule(ctx, cancel)); err != nil {
			return err
		}

		// key.MessageID differs from change.id if the row has an inner ID or lists parts. If the
		// canceled duplicate has that very ID, its inbox row already makes redeliveries duplicates.
		if first.MessageID == key.MessageID {
			return nil
		}

		// The canceled duplicate keeps the idempotency key in its inbox row, so insert a row for the message ID
		// alone.
		key.IdempotencyKey = ""
		return o.reserveKey(ctx, change, key)
	}

	// The message itself has been accepted or processed since its state was read.
	if first.Accepted {
		return tooLateError(inbox.StateAccepted)
	}
	return tooLateError(inbox.StateHandled)
}

// retryRow describes the message's entry in the retry queue, from which reserveRetryKeys takes the keys. It returns nil
// for an accepted message, and a tooLateError if the message is in neither queue anymore.
func (o *memoryOperator) retryRow(change *memoryChange) (*fact, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	id := change.identity()
	retry := o.records.retrying[id]
	row := o.dedup.rows[id]

	rowIsVisible := row != nil && (row.lockedBy == nil || row.lockedBy == change.conn) // committed, or the caller's own
	switch {
	case rowIsVisible && row.isAccepted():
		return nil, nil
	case retry != nil:
		f := retry.fact(retry.queue, storedPending)
		return &f, nil
	case o.records.dead[id] != nil: // a delivery from the broker has ended since the state was read
		return nil, tooLateError(inbox.StateDead)
	}

	// A message that has left both queues and is not dead counts as processed.
	return nil, tooLateError(inbox.StateHandled)
}

// endChange is called when the transaction of a change ends. It drops a change that was rolled back, and
// applies those that have committed.
func (o *memoryOperator) endChange(change *memoryChange, committed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change.committed = committed
	if !committed {
		o.removePendingChange(change)
	}
	o.applyChanges()
}

// removePendingChange removes a pending change, if the list has it. It wakes the transactions that wait for the
// message, and the consumer's queues, which claim nothing while a change is pending. The caller holds the lock.
func (o *memoryOperator) removePendingChange(change *memoryChange) {
	o.changes.pending = slices.DeleteFunc(o.changes.pending, func(c *memoryChange) bool { return c == change })
	close(change.ended)
	o.queue.wakeLocked(change.consumer)
}

// applyChanges applies the committed changes of each message in call order, and removes them from the pending list.
// The caller holds the lock.
//
// A transaction's callbacks run in reverse order. When a change learns of the commit, an earlier change of the message
// may not have learned of it yet, or the inbox row that the transaction has inserted may still be locked. The change
// then stays pending. The remaining callbacks call applyChanges again.
func (o *memoryOperator) applyChanges() {
	if len(o.changes.pending) == 0 {
		return
	}

	waiting := map[identity]bool{}
	for _, c := range slices.Clone(o.changes.pending) {
		id := c.identity()
		row := o.dedup.rows[id]
		rowStillLocked := row != nil && row.lockedBy == c.conn
		if waiting[id] || !c.committed || rowStillLocked {
			waiting[id] = true
			continue
		}

		if c.cancel {
			o.markCanceled(id)
		} else {
			dueOrNow := slices.MaxFunc([]time.Time{c.due, time.Now()}, time.Time.Compare)
			o.setDue(id, dueOrNow)
		}

		o.removePendingChange(c)
		if c.pendingErasure != nil {
			// The erasure is deferred until the loop has ended, because later changes of the same transaction still
			// lock the message.
			defer c.pendingErasure()
		}
	}
}

// markCanceled cancels a message whose inbox row Accept or reserveRetryKeys has inserted. It removes the message from
// both queues, and deletes its dead row and failure count. The inbox row then counts as processed, so that duplicates
// are skipped. A different message with the ID stays retrying or dead. The caller holds the lock.
func (o *memoryOperator) markCanceled(id identity) {
	o.moveDisplacedDead(id)

	row := o.dedup.rows[id]
	retry := o.ownRetry(id)
	dead := o.records.dead[id]

	// Find must still be able to show the canceled message. Its content and the canceled flag are kept in
	// row.accepted, even if the message came from a broker.
	switch {
	case row.accepted != nil:
		o.queue.byConsumer[id.consumer].Take(func(r outboxstore.Row) bool { return r.Seq == row.accepted.seq })
	case retry != nil:
		row.accepted = &memoryAccepted{envelope: retry.envelope(), seq: retry.seq}
	case dead != nil:
		row.accepted = &memoryAccepted{envelope: dead.row().Envelope, seq: dead.seq}
	default: // only the broker has the message
		row.accepted = &memoryAccepted{envelope: duplicateWithoutContent(row.key).Envelope, seq: o.records.nextSeq()}
	}

	row.accepted.finished = true
	row.accepted.canceled = true
	row.lease = nil
	row.recordedAt = time.Now()

	delete(o.records.dead, id)
	delete(o.records.failures, id)
	if retry != nil {
		delete(o.records.retrying, id)
	}
}

// ownRetry returns the retry with the given identity, or nil if there is none or a different message has its ID. The
// caller holds the lock.
func (o *memoryOperator) ownRetry(id identity) *memoryRetry {
	retry := o.records.retrying[id]
	row := o.dedup.rows[id]
	if retry != nil && row != nil && row.lockedBy == nil && !retry.duplicatesInboxRow(row.key) {
		return nil
	}
	return retry
}

// moveDisplacedDead moves a dead message to its "reused-" ID if a different message has the inbox row with its ID. The
// caller holds the lock.
func (o *memoryOperator) moveDisplacedDead(id identity) {
	dead := o.records.dead[id]
	if dead != nil && !dead.duplicatesInboxRow(o.dedup.rows[id].key) {
		o.records.moveDeadToReusedID(id)
	}
}

// setDue ends a message's leases and sets its due time, in both queues. The caller holds the lock.
func (o *memoryOperator) setDue(id identity, due time.Time) {
	if retry := o.ownRetry(id); retry != nil {
		retry.due = due
		retry.leaseToken = ""
		if due.After(time.Now()) {
			// The messages that a pause has stored share a generated ordering key. A message that is put off loses
			// that key, or it would hold back all the others.
			o.records.clearBacklogKey(id)
		}
	}

	row := o.dedup.rows[id]
	if row == nil || !row.isAccepted() {
		return
	}

	queue := o.queue.byConsumer[id.consumer]

	// Release ends the subscriber's lease, and UndoAttempt undoes the attempt that the claim has counted. The result is
	// ignored: the release fails if the message is not claimed, and there is then no lease to end.
	release := outboxstore.Release{Lease: row.accepted.lease}
	backend.Set(&release, storage.ReleaseOptions{UndoAttempt: true})
	_, _ = queue.Release(context.Background(), []outboxstore.Release{release})

	// The replacement is built from the queue's copy and not from row.accepted.envelope, because only that copy has
	// the metadata that Append added, such as the trace context. If the queue has no copy, there is nothing to
	// replace.
	if queued, err := queue.Read(context.Background(), row.accepted.seq); err == nil {
		queued.Envelope.DueAt = due
		row.accepted.envelope.DueAt = due
		queue.Replace(queued.Envelope)
	}
}
