package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Cancel is like [Store.Cancel]. The consumer's stored messages are not claimed until the
// transaction of ctx ends.
func (m *Memory) Cancel(ctx context.Context, consumer, messageID string) (inbox.ChangeResult, error) {
	return m.change(ctx, changeRequest{consumer: consumer, id: messageID, cancel: true})
}

// Reschedule is like [Store.Reschedule]. The consumer's stored messages are not claimed until the
// transaction of ctx ends.
func (m *Memory) Reschedule(ctx context.Context, consumer, messageID string, due time.Time) (inbox.ChangeResult, error) {
	result, err := m.change(ctx, changeRequest{consumer: consumer, id: messageID, due: due})
	if err != nil || !result.InTime {
		return result, err
	}
	m.mu.Lock()
	ids := m.copiesOfID(consumer, messageID)
	m.mu.Unlock()
	for _, id := range ids {
		if err == nil {
			_, err = m.change(ctx, changeRequest{consumer: consumer, id: id.value, due: due})
		}
	}
	return result, err
}

// memoryChange is a call of Cancel or Reschedule. It locks its message, and takes effect when its
// transaction commits.
type memoryChange struct {
	changeRequest
	conn      uow.Conn
	committed bool
	ended     chan struct{}
	then      func() // runs under the lock after the change has taken effect; may be nil
}

func (r changeRequest) identity() identity {
	return identities(inbox.Key{Consumer: r.consumer, MessageID: r.id})[0]
}

func (m *Memory) change(ctx context.Context, r changeRequest) (result inbox.ChangeResult, err error) {
	if err := errors.Join(r.validate(), m.Validate()); err != nil {
		return result, err
	}
	err = m.work.Do(ctx, func(ctx context.Context) error {
		change, err := m.lockChange(ctx, r)
		if err != nil {
			return err
		}
		state, err := m.stateFor(ctx, change)
		if err == nil && !isChangeable(state) {
			return tooLateError(state)
		}
		if result = r.changed(state); err != nil || !r.cancel {
			return err
		}
		return m.reserveRetry(ctx, change)
	})
	if late := tooLateError(""); errors.As(err, &late) {
		return r.unchanged(inbox.State(late)), nil
	}
	if err != nil {
		return inbox.ChangeResult{}, r.wrap(err)
	}
	return result, nil
}

// lockChange adds a change to m.changes, after waiting for other transactions that change the same
// message.
func (m *Memory) lockChange(ctx context.Context, r changeRequest) (*memoryChange, error) {
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return nil, err
	}
	change := &memoryChange{changeRequest: r, conn: conn, ended: make(chan struct{})}
	if err := m.work.AfterEnd(ctx, func(committed bool) { m.endChange(change, committed) }); err != nil {
		return nil, fmt.Errorf("the memory store needs a transaction that the unit of work started, not a joined transaction: %w", err)
	}
	bound := time.NewTimer(m.lockWait)
	defer bound.Stop()
	for {
		m.mu.Lock()
		i := slices.IndexFunc(m.changes, func(c *memoryChange) bool { return c.identity() == r.identity() && c.conn != conn })
		if i < 0 {
			m.changes = append(m.changes, change)
			m.mu.Unlock()
			return change, nil
		}
		ended := m.changes[i].ended
		m.mu.Unlock()
		select {
		case <-ended:
		case <-bound.C:
			return nil, errLockWait
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// stateFor returns the state of a locked message, as the change's transaction sees it.
func (m *Memory) stateFor(ctx context.Context, change *memoryChange) (inbox.State, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := change.identity()
	if slices.ContainsFunc(m.changes, func(c *memoryChange) bool { return c != change && c.identity() == id && c.cancel }) {
		return inbox.StateCanceled, nil
	}
	rows, err := m.lockedFacts(ctx, change.id)
	claimed := func(f fact) bool { return !m.hasStarted(id, f.queue) }
	state, row := rows.copiesOf(change.consumer, change.id, nil).stateIfUnclaimed(claimed), m.rows[id]
	switch {
	case row == nil:
	case row.owner == change.conn && row.unhandled():
		state = inbox.StateAccepted
	case row.owner == change.conn, row.accepted != nil && row.accepted.fencedBy == change.conn:
		state = inbox.StateHandled
	}
	return state, err
}

// reserveRetry inserts the inbox rows of a message in the retry queue, as Store.cancelPending does.
func (m *Memory) reserveRetry(ctx context.Context, change *memoryChange) error {
	row, err := m.retryRow(change)
	if row == nil {
		return err
	}
	c := &copies{consumer: change.consumer, id: change.id}
	return c.reserve(row, func(key inbox.Key) error { return m.reserveKey(ctx, change, key) })
}

// reserveKey is like [Store.reserveKey].
func (m *Memory) reserveKey(ctx context.Context, change *memoryChange, key inbox.Key) error {
	row, outcome, err := m.take(ctx, change.conn, key)
	switch {
	case errors.Is(err, errLockWait), err == nil && outcome == inbox.InFlight:
		return tooLateError(inbox.StateRunning)
	case err != nil, outcome != inbox.Duplicate:
		return err
	}
	switch first := m.first(row); {
	case first.MessageID != change.id:
		if err := requireInTime(m.Cancel(ctx, key.Consumer, first.MessageID)); err != nil || first.MessageID == key.MessageID {
			return err
		}
		key.IdempotencyKey = ""
		return m.reserveKey(ctx, change, key)
	case first.Accepted:
		return tooLateError(inbox.StateAccepted)
	}
	return tooLateError(inbox.StateHandled)
}

// retryRow returns the row whose keys reserveRetry inserts, or nil for an accepted message.
func (m *Memory) retryRow(change *memoryChange) (*fact, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := change.identity()
	switch retry, row := m.retries[id], m.rows[id]; {
	case row != nil && row.unhandled() && (row.owner == nil || row.owner == change.conn):
		return nil, nil
	case retry != nil:
		f := retry.fact(retry.queue, recordPending)
		return &f, nil
	case m.dead[id] != nil: // a delivery from the broker has ended since the state was read
		return nil, tooLateError(inbox.StateDead)
	}
	return nil, tooLateError(inbox.StateHandled)
}

func (m *Memory) endChange(change *memoryChange, committed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if change.committed = committed; !committed {
		m.unlockChange(change)
	}
	m.applyChanges()
}

// unlockChange removes a change from m.changes and wakes the consumer. The caller holds the lock.
func (m *Memory) unlockChange(change *memoryChange) {
	m.changes = slices.DeleteFunc(m.changes, func(c *memoryChange) bool { return c == change })
	close(change.ended)
	m.queues[change.consumer].WakeUp()
	wakeRetries(m, change.consumer)
}

// applyChanges applies the committed changes of each message in call order. A transaction's
// callbacks run in reverse order, so a change may have to wait for the callback of an earlier
// change or of Accept. The caller holds the lock.
func (m *Memory) applyChanges() {
	if len(m.changes) == 0 {
		return
	}
	waiting := map[identity]bool{}
	for _, c := range slices.Clone(m.changes) {
		id := c.identity()
		if row := m.rows[id]; waiting[id] || !c.committed || row != nil && row.owner == c.conn {
			waiting[id] = true
			continue
		}
		if c.cancel {
			m.markCanceled(id)
		} else {
			m.setDue(id, slices.MaxFunc([]time.Time{c.due, time.Now()}, time.Time.Compare))
		}
		if m.unlockChange(c); c.then != nil {
			defer c.then() // the transaction's later changes still lock the message
		}
	}
}

// isChanging reports whether an open transaction changes a message of the consumer. The caller
// holds the lock.
func (m *Memory) isChanging(consumer string) bool {
	return slices.ContainsFunc(m.changes, func(c *memoryChange) bool { return c.consumer == consumer })
}

// markCanceled cancels a message that has an inbox row. The caller holds the lock.
func (m *Memory) markCanceled(id identity) {
	row := m.rows[id]
	switch retry, dead := m.retries[id], m.dead[id]; {
	case row.accepted != nil:
		m.queues[id.consumer].Take(func(r outboxstore.Row) bool { return r.Seq == row.accepted.seq })
	case retry != nil:
		row.accepted = &memoryAccepted{envelope: retry.envelope(), seq: retry.seq}
	case dead != nil:
		row.accepted = &memoryAccepted{envelope: dead.row().Envelope, seq: dead.seq}
	default: // only the broker has the message
		m.lastSeq++
		row.accepted = &memoryAccepted{envelope: identityOnly(row.key).Envelope, seq: m.lastSeq}
	}
	row.accepted.handled, row.accepted.canceled, row.lease, row.at = true, true, nil, time.Now()
	delete(m.retries, id)
	delete(m.dead, id)
	delete(m.failures, id)
}

// setDue ends a message's leases and sets its due time, in both queues. The caller holds the lock.
func (m *Memory) setDue(id identity, due time.Time) {
	if retry := m.retries[id]; retry != nil {
		if retry.due, retry.receipt = due, ""; due.After(time.Now()) {
			m.leaveBacklog(id)
		}
	}
	row := m.rows[id]
	if row == nil || !row.unhandled() {
		return
	}
	unused := storage.WithOptions(context.Background(), storage.Options{Unclaim: true})
	_, _ = m.queues[id.consumer].Release(unused, []outboxstore.Release{{Lease: row.accepted.lease}}) // fails if unclaimed
	// The queue's copy has the metadata that Append added, such as the trace context.
	if queued, err := m.queues[id.consumer].Read(context.Background(), row.accepted.seq); err == nil {
		queued.Envelope.DueAt, row.accepted.envelope.DueAt = due, due
		m.queues[id.consumer].Replace(queued.Envelope)
	}
}

// noteClaims records the leases of accepted messages. The caller holds the lock.
func (m *Memory) noteClaims(consumer string, claimed []outboxstore.Claimed) {
	for _, c := range claimed {
		if row := m.rows[identities(inbox.Key{Consumer: consumer, MessageID: c.Envelope.Message.UUID})[0]]; row != nil && row.unhandled() {
			row.accepted.lease = c.Lease
		}
	}
}

// start is like Store.start. It waits for the transactions that cancel or reschedule the message.
func (m *Memory) start(ctx context.Context, held *claim) (current bool, _ error) {
	id := identities(held.key)[0]
	for {
		m.mu.Lock()
		i := slices.IndexFunc(m.changes, func(c *memoryChange) bool { return c.identity() == id })
		if i < 0 {
			defer m.mu.Unlock()
			return m.recordStart(ctx, id, held), nil
		}
		ended := m.changes[i].ended
		m.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// recordStart marks the delivery as started, if held is the lease. The caller holds the lock.
func (m *Memory) recordStart(ctx context.Context, id identity, held *claim) (current bool) {
	if held.retry {
		retry := m.retries[id]
		if current = retry != nil && retry.receipt == held.lease.Receipt; current {
			retry.started = retry.receipt
		}
		return current
	}
	row := m.rows[id]
	if row == nil || !row.unhandled() || row.accepted.lease != held.lease {
		return false
	}
	queued, err := m.queues[id.consumer].Read(context.WithoutCancel(ctx), held.lease.Seq)
	if current = err == nil && queued.State == outboxstore.Leased; current {
		row.accepted.started = held.lease.Receipt
	}
	return current
}

// hasStarted reports whether the delivery of a message's leased row in the given queue has started.
// The caller holds the lock.
func (m *Memory) hasStarted(id identity, queue string) bool {
	if rowformat.IsRetryQueue(queue) {
		retry := m.retries[id]
		return retry == nil || retry.started == retry.receipt
	}
	row := m.rows[id]
	return row == nil || row.accepted == nil || row.accepted.started == row.accepted.lease.Receipt
}
