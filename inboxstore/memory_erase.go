package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Erase is like [Store.Erase]. Memory records no attempt history, so an erasure by tenant does not
// find a message that is retrying only through its broker.
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := errors.Join(e.Validate(), m.requireInit()); err != nil {
		return inbox.EraseResult{}, err
	}
	const poll = 10 * time.Millisecond
	var progress eraseProgress
	caller, others := callerOf(ctx, m.work, e), m.erasable(e)
	for _, own := range caller.own {
		id := identities(inbox.Key{Consumer: own.consumer, MessageID: own.id})[0]
		delete(others, id)
		counts, err := m.eraseOwn(ctx, caller, e, id)
		if progress.add(counts); err != nil {
			return progress.result(err)
		}
	}
	progress.total.Unattributed = m.unattributed(ctx, e, others)
	for began := time.Now(); ; timeutil.Sleep(ctx, poll) {
		if err := m.eraseUnlocked(ctx, e, others, &progress); err != nil || len(others) == 0 {
			return progress.result(err)
		}
		waited := time.Since(began)
		for id := range others {
			if waited > m.lockWait/2 && caller.yieldsTo(holder{id.consumer, id.value}) {
				return progress.result(errYield)
			}
		}
		if waited > m.lockWait {
			progress.locked = len(others)
			return progress.result(nil)
		}
	}
}

// eraseUnlocked erases the messages that no transaction locks, and deletes them from ids. It holds the
// lock throughout, because canceling a message unblocks the later messages of its ordering key.
func (m *Memory) eraseUnlocked(ctx context.Context, e inbox.Erasure, ids map[identity]bool, progress *eraseProgress) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range ids {
		switch counts, err := m.applyErasure(ctx, e, id); {
		case err == nil:
			progress.add(counts)
			delete(ids, id)
		case !errors.Is(err, errLockWait):
			return err
		}
	}
	return nil
}

// erasable returns the messages that have the erasure's consumer and message ID.
func (m *Memory) erasable(e inbox.Erasure) map[identity]bool {
	found := m.selectMessages(e.Consumer, func(id string) bool { return coversID(e, id) })
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range m.copiesOfID(e.Consumer, e.MessageID) {
		found[id] = true
	}
	return found
}

// selectMessages returns the messages whose ID is selected. An empty consumer selects all consumers.
func (m *Memory) selectMessages(consumer string, selected func(id string) bool) map[identity]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	found := map[identity]bool{}
	add := func(owner, id string) {
		if (consumer == "" || consumer == owner) && selected(id) {
			found[identities(inbox.Key{Consumer: owner, MessageID: id})[0]] = true
		}
	}
	for _, row := range m.rows {
		add(row.key.Consumer, row.key.MessageID)
	}
	for id := range m.retries {
		add(id.consumer, id.value)
	}
	for id := range m.dead {
		add(id.consumer, id.value)
	}
	for id := range m.failures {
		add(id.consumer, id.value)
	}
	for _, row := range m.edited {
		add(row.Consumer, row.Envelope.Message.UUID)
	}
	return found
}

// unattributed returns [inbox.EraseResult.Unattributed] for the given messages.
func (m *Memory) unattributed(ctx context.Context, e inbox.Erasure, ids map[identity]bool) (n int) {
	if e.MessageID != "" {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range ids {
		r, row := m.retryingOrDead(id), m.rows[id]
		if r == nil || r.key.Tenant != "" || !mayHaveTenant(r.origin) || row != nil && row.owner == nil {
			continue
		}
		if _, plan, _ := m.planErasure(ctx, e, id); plan.isEmpty() { // Erase reports the error when it plans again
			n++
		}
	}
	return n
}

// eraseOwn arranges that a message of the calling handler is erased when it is finished.
func (m *Memory) eraseOwn(ctx context.Context, caller caller, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	m.mu.Lock()
	_, plan, err := m.planErasure(ctx, e, id)
	m.mu.Unlock()
	if caller.Mode != delivery.InDeadHook {
		plan = plan.afterSuccess()
	}
	afterCommit := func(ctx context.Context) error {
		return m.work.AfterEnd(ctx, func(committed bool) {
			m.mu.Lock()
			defer m.mu.Unlock()
			_, plan, err := m.planErasure(context.WithoutCancel(ctx), e, id)
			if !committed || err != nil {
				return
			}
			// Callbacks run in reverse order, so the inbox row is still locked, and the plan has not seen it.
			if row := m.rows[id]; row != nil && row.owner != nil && row.accepted == nil {
				plan.mark = e.Tenant == "" || e.Tenant == row.key.Tenant
			}
			m.eraseRows(id, plan)
		})
	}
	switch {
	case err != nil || e.DryRun:
	case caller.Mode == delivery.InDeadHook: // Bury marks the message as dead after the commit
		caller.Defer(func(ctx context.Context) error {
			_, err := m.eraseMessage(context.WithoutCancel(ctx), e, id)
			return err
		})
	case caller.Mode != delivery.InLease:
		err = afterCommit(ctx)
	case !caller.Defer(afterCommit): // the handler has returned in the meantime
		return m.eraseMessage(ctx, e, id)
	}
	return plan.counts, err
}

// planErasure returns a message's rows and the plan for them. The caller holds the lock.
func (m *Memory) planErasure(ctx context.Context, e inbox.Erasure, id identity) (*copies, erasePlan, error) {
	rows, err := m.lockedFacts(ctx, id.value)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, erasePlan{}, err
	}
	c := rows.copiesOf(id.consumer, id.value, nil)
	return c, planErasure(e, c, nil), nil
}

// eraseMessage erases one message. It returns errLockWait if a transaction locks the message.
func (m *Memory) eraseMessage(ctx context.Context, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applyErasure(ctx, e, id)
}

// applyErasure implements eraseMessage. The caller holds the lock.
func (m *Memory) applyErasure(ctx context.Context, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	c, plan, err := m.planErasure(ctx, e, id)
	if err != nil || e.DryRun || !plan.writes() {
		return plan.counts, err
	}
	if i := slices.IndexFunc(m.changes, func(c *memoryChange) bool { return c.identity() == id }); i >= 0 {
		return m.eraseAfter(ctx, m.changes[i], e, plan)
	}
	row := m.rows[id]
	if row != nil && (row.owner != nil || row.accepted != nil && row.accepted.fencedBy != nil) {
		return inbox.EraseResult{}, errLockWait
	}
	if plan.cancel {
		if row == nil {
			row = m.recordErased(c, plan.tenant)
		}
		m.markCanceled(id)
		row.accepted.erase()
		m.queues[id.consumer].WakeUp()
		wakeRetries(m, id.consumer)
	}
	m.eraseRows(id, plan)
	return plan.counts, nil
}

// eraseAfter erases a message when a change of the caller's transaction commits. It returns
// errLockWait if another transaction locks the message. The caller holds the lock.
func (m *Memory) eraseAfter(ctx context.Context, change *memoryChange, e inbox.Erasure, plan erasePlan) (inbox.EraseResult, error) {
	if conn, err := m.work.Conn(ctx); err != nil || conn != change.conn {
		return inbox.EraseResult{}, errLockWait
	}
	if row := m.rows[change.identity()]; row != nil && row.owner != nil && row.owner != change.conn {
		return inbox.EraseResult{}, errLockWait
	}
	change.then = func() { _, _ = m.applyErasure(context.WithoutCancel(ctx), e, change.identity()) }
	if slices.ContainsFunc(m.changes, func(c *memoryChange) bool { return c.cancel && c.identity() == change.identity() }) {
		plan = plan.afterSuccess()
	}
	return plan.counts, nil
}

// eraseRows removes the data of a message that is processed or canceled. The caller holds the lock.
func (m *Memory) eraseRows(id identity, plan erasePlan) {
	if plan.failure {
		delete(m.failures, id)
	}
	row := m.rows[id]
	for _, f := range plan.rows {
		switch {
		case f.copied:
			original := &m.edited[slices.IndexFunc(m.edited, func(row memoryOriginal) bool { return row.Seq == f.Seq })]
			original.Envelope, original.LastError, original.erased = erasedEnvelope(original.Envelope), "", true
		case f.state == recordDead:
			delete(m.dead, id)
		case f.queue != id.consumer:
			delete(m.retries, id)
		case row != nil && row.accepted != nil:
			row.accepted.erase()
		}
	}
	if plan.mark {
		m.lastSeq++
		row.accepted = &memoryAccepted{envelope: identityOnly(row.key).Envelope, seq: m.lastSeq, handled: true, erased: true, stripped: true}
	}
}

// recordErased inserts the inbox rows of a message that has none, as Store.cancelErased does, and
// returns the row with its ID. The caller holds the lock.
func (m *Memory) recordErased(c *copies, tenant string) *memoryRow {
	keys := []inbox.Key{{Consumer: c.consumer, MessageID: c.id, Tenant: tenant}}
	current := c.current()
	if current != nil {
		keys = c.keys(current)
	}
	for _, key := range keys {
		if m.rowOf(key) != nil || current != nil && current.state == recordDead {
			key.IdempotencyKey = ""
		}
		if m.rowOf(key) != nil {
			continue
		}
		row := &memoryRow{key: key, ids: identities(key), at: time.Now()}
		for _, id := range row.ids {
			m.rows[id] = row
		}
	}
	return m.rowOf(inbox.Key{Consumer: c.consumer, MessageID: c.id})
}

func (a *memoryAccepted) erase() { a.envelope, a.erased = erasedEnvelope(a.envelope), true }

func erasedEnvelope(e outboxstore.Envelope) outboxstore.Envelope {
	e.Message, e.ContentType, e.Source, e.OrderingKey = message.NewMessage(e.Message.UUID, []byte{}), "", "", ""
	return e
}
