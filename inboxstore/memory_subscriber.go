package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// memoryQueue is a queue of accepted messages. Completing a message also updates its inbox row.
type memoryQueue struct {
	*outboxstore.Memory
	store    *Memory
	consumer string
}

func (m *Memory) openQueue(consumer string) outboxstore.Source {
	return memoryQueue{m.queue(consumer), m, consumer}
}

// Claim leases due messages, except those that are blocked by an earlier message with the same
// ordering key in the retry queue.
func (q memoryQueue) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := q.claim(ctx, request)
	for _, c := range claimed {
		q.awaitInboxRow(ctx, c.Envelope.Message.UUID)
	}
	return claimed, err
}

// awaitInboxRow waits until a claimed message's inbox row is visible. A commit reveals the queue's row first.
func (q memoryQueue) awaitInboxRow(ctx context.Context, id string) {
	q.store.mu.Lock()
	row := q.store.rowOf(inbox.Key{Consumer: q.consumer, MessageID: id})
	if row == nil || row.owner == nil || row.accepted == nil {
		q.store.mu.Unlock()
		return
	}
	ended := row.ended
	q.store.mu.Unlock()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

func (q memoryQueue) claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	if q.store.isChanging(q.consumer) {
		return nil, nil
	}
	limits := map[string]storage.ClaimLimit{} // see and_in_order in stored.sql
	for _, r := range slices.Backward(q.store.retriesOf(q.consumer)) {
		switch {
		case r.orderingKey == "":
		case r.receipt != "":
			limits[r.orderingKey] = storage.ClaimLimit{}
		default:
			limits[r.orderingKey] = storage.ClaimLimit{Seq: r.after, Due: r.due}
		}
	}
	claimed, err := q.Memory.Claim(storage.WithOptions(ctx, storage.Options{Limits: limits}), request)
	q.store.noteClaims(q.consumer, claimed)
	return claimed, err
}

// Complete marks messages as processed.
func (q memoryQueue) Complete(ctx context.Context, leases []outboxstore.Lease, _ bool) (int, error) {
	n, err := q.Memory.Complete(ctx, leases, false) // the inbox row keeps a copy of the message
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	for _, l := range leases {
		if lostOf(err, func(lost outboxstore.Lease) bool { return lost == l }) == nil {
			q.store.handled(q.consumer, l.Seq)
		}
	}
	return n, err
}

// handled marks the row of an accepted message as processed. The caller holds the lock.
func (m *Memory) handled(consumer string, seq int64) {
	for id, row := range m.rows {
		if id.consumer == consumer && row.unhandled() && row.accepted.seq == seq {
			row.accepted.handled, row.at = true, time.Now()
		}
	}
}

// fence is like Store.fence, for one message.
func (m *Memory) fence(ctx context.Context, key inbox.Key, c *claim) (inbox.Outcome, error) {
	c.begin()
	fenced, err := m.lockAccepted(ctx, c)
	if err != nil {
		c.end(false)
		return inbox.InFlight, err
	}
	if !fenced {
		m.mu.Lock()
		defer m.mu.Unlock()
		if row := m.rowOf(key); row != nil && row.processed() {
			c.end(true)
			return inbox.Duplicate, nil
		}
		c.end(false)
		return inbox.InFlight, nil
	}
	err = m.work.AfterEnd(ctx, func(committed bool) {
		if committed {
			m.mu.Lock()
			m.handled(key.Consumer, c.lease.Seq)
			m.mu.Unlock()
		}
		c.end(committed)
	})
	return inbox.Fresh, err
}

// lockAccepted locks an accepted message until the transaction of ctx ends, if c is its lease.
func (m *Memory) lockAccepted(ctx context.Context, c *claim) (bool, error) {
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return false, err
	}
	var locked *memoryAccepted
	// Callbacks run in reverse order, so this one runs after the queue has unlocked its row.
	err = m.work.AfterEnd(ctx, func(bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if locked != nil && locked.fencedBy == conn {
			locked.fencedBy = nil
		}
	})
	if err != nil {
		return false, err
	}
	queue := m.queue(c.key.Consumer)
	m.mu.Lock()
	defer m.mu.Unlock()
	fenced, err := queue.CompleteIn(ctx, c.lease)
	if row := m.rows[identities(c.key)[0]]; fenced && row != nil && row.accepted != nil {
		locked = row.accepted
		locked.fencedBy = conn
	}
	return fenced, err
}

func (m *Memory) fenceBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	outcomes := make([]inbox.Outcome, len(keys))
	for i, key := range keys {
		var err error
		if outcomes[i], err = m.fence(ctx, key, claimOf(m, key)); err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

// removeAccepted removes an accepted message and its inbox row if the lease is still current, and
// passes the removed envelope to the callback while holding m.mu.
func (m *Memory) removeAccepted(ctx context.Context, held *claim, then func(outboxstore.Envelope)) error {
	queue := m.queue(held.key.Consumer)
	m.mu.Lock()
	defer m.mu.Unlock()
	if n, err := queue.Complete(ctx, []outboxstore.Lease{held.lease}, false); n == 0 {
		return errors.Join(inbox.ErrInFlight, err)
	}
	held.settle(true)
	row := m.rowOf(held.key)
	m.remove(row)
	then(row.accepted.envelope)
	return nil
}

func (m *Memory) completeUnhandled(ctx context.Context, held *claim) error {
	return m.removeAccepted(ctx, held, func(outboxstore.Envelope) {
		id := identities(held.key)[0]
		delete(m.failures, id)
		delete(m.dead, id)
	})
}

func (m *Memory) origin() any { return m }

func (m *Memory) listeners() *listeners { return &m.subscribed }
