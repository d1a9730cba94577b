package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Erase is like [Store.Erase]. Memory records no attempt history, so an erasure by tenant does not
// find a message that is retrying only through its broker.
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := errors.Join(e.Validate(), m.made()); err != nil {
		return inbox.EraseResult{}, err
	}
	const poll = 10 * time.Millisecond
	var progress eraseProgress
	for id := range m.erasable(e) {
		for deadline := time.Now().Add(m.lockWait); ; timeutil.Sleep(ctx, poll) {
			counts, err := m.eraseMessage(ctx, e, id)
			if !errors.Is(err, errLockWait) {
				if progress.add(counts); err != nil {
					return progress.result(err)
				}
				break
			}
			if time.Now().After(deadline) {
				progress.locked++
				break
			}
		}
	}
	return progress.result(nil)
}

// erasable returns the messages that have the erasure's consumer and message ID.
func (m *Memory) erasable(e inbox.Erasure) map[identity]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	found := map[identity]bool{}
	add := func(consumer, id string) {
		if (e.Consumer == "" || e.Consumer == consumer) && (e.MessageID == "" || e.MessageID == id) {
			found[identities(inbox.Key{Consumer: consumer, MessageID: id})[0]] = true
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

// eraseMessage erases one message. It returns errLockWait if a transaction locks the message.
func (m *Memory) eraseMessage(ctx context.Context, e inbox.Erasure, id identity) (inbox.EraseResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	rows, err := m.lockedFacts(ctx, id.value)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return inbox.EraseResult{}, err
	}
	c, row := rows.copiesOf(id.consumer, id.value, nil), m.rows[id]
	plan := planErasure(e, c, nil)
	if e.DryRun || plan.isEmpty() {
		return plan.counts, nil
	}
	if row != nil && (row.owner != nil || row.accepted != nil && row.accepted.fencedBy != nil) ||
		slices.ContainsFunc(m.changes, func(c *memoryChange) bool { return c.identity() == id }) {
		return inbox.EraseResult{}, errLockWait
	}
	if plan.failure {
		delete(m.failures, id)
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
	for _, f := range plan.rows {
		switch {
		case f.copied:
			original := &m.edited[slices.IndexFunc(m.edited, func(row memoryOriginal) bool { return row.Seq == f.Seq })]
			original.Envelope, original.LastError, original.erased = erasedEnvelope(original.Envelope), "", true
		case f.state == recordDead:
			delete(m.dead, id)
		case f.state == recordProcessed:
			row.accepted.erase()
		case f.queue != id.consumer:
			delete(m.retries, id)
		}
	}
	return plan.counts, nil
}

// recordErased inserts the inbox rows of a message that has none, as Store.cancelErased does, and
// returns the row with its ID. The caller holds the lock.
func (m *Memory) recordErased(c *copies, tenant string) *memoryRow {
	keys := []inbox.Key{{Consumer: c.consumer, MessageID: c.id, Tenant: tenant}}
	if current := c.current(); current != nil {
		keys = c.keys(current)
	}
	for _, key := range keys {
		if m.rowOf(key) != nil {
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
