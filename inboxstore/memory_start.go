package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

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
