package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// A claimed retry is stale if its stored row has been deleted. For example, a redelivery can
// process the message, and Purge can then delete both the inbox row and the stored row. A stale
// retry would look like a new message. It is therefore reported as in flight, like an accepted
// message that has lost its lease.

// retryClaim returns the claim for key if store is delivering the message from its retry queue, and
// nil otherwise.
func retryClaim(ctx context.Context, store acceptor, key inbox.Key) *claim {
	if key.Claim == nil {
		key.Claim = delivery.BatchClaim(ctx, key.MessageID)
	}
	held := heldBy(ctx, key)
	if held == nil || !held.retry || !sameRows(held.store, store) {
		return nil
	}
	return held
}

// isAcked reports whether the delivery has been acked. An ack before the handler runs also deletes
// the stored row, which cannot be distinguished from a purge. An acked retry is therefore never
// considered stale, so that it is not lost.
func (c *claim) isAcked() bool {
	select {
	case <-c.acked:
		return true
	default:
		return false
	}
}

// unstageStale reports whether key belongs to a stale retry and, if so, deletes the inbox row that
// was just inserted for it. Checking before the insert would race with Purge.
func (s *Store) unstageStale(ctx context.Context, key inbox.Key) (stale bool, err error) {
	held := retryClaim(ctx, s, key)
	if held == nil || !s.has("retry_exists") {
		return false, nil
	}
	var one int
	found, err := s.row(ctx, "retry_exists", []any{key.Consumer, key.MessageID, held.lease.Seq}, &one)
	if err != nil || found || held.isAcked() {
		return false, err
	}
	_, err = s.exec(ctx, "unstage", key.Consumer, key.MessageID)
	return true, err
}

func (m *Memory) unstageStale(ctx context.Context, row *memoryRow) (stale bool) {
	held, id := retryClaim(ctx, m, row.key), row.ids[0]
	m.mu.Lock()
	defer m.mu.Unlock()
	if held == nil || m.retries[id] != nil || m.dead[id] != nil || held.isAcked() {
		return false
	}
	m.remove(row)
	return true
}
