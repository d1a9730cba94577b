package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// A delayed retry is stale if its row was deleted from the retry queue after a subscriber leased
// it. For example, a redelivery from the broker processes the message, and Purge then deletes both
// the inbox row and the retry's row. Without the inbox row, the retry would look like a new message
// and be processed twice. TryBegin therefore returns inbox.InFlight for a stale retry, and the
// handler does not run.

// retryClaim returns the subscriber's lease on the message if store is delivering it from the retry
// queue, and nil otherwise.
func retryClaim(ctx context.Context, store acceptor, key inbox.Key, opts delivery.BeginOptions) *claim {
	if key.Claim == nil {
		key.Claim = opts.Claims[key.MessageID]
	}
	held := heldBy(ctx, key)
	if held == nil || !held.retry || !sameRows(held.store, store) {
		return nil
	}
	return held
}

// isAcked reports whether the delivery has been acked. An ack deletes the row of a delayed retry,
// and a middleware may ack before the handler runs. In that case the missing row does not mean that
// the message was processed, so the handler must still run.
func (c *claim) isAcked() bool {
	select {
	case <-c.acked:
		return true
	default:
		return false
	}
}

// unstageStale reports whether key belongs to a delayed retry whose row was deleted from the retry
// queue during the delivery. Such a message may already be processed, so unstageStale also deletes
// the inbox row that the caller has just inserted. Call it after that insert: an earlier check
// could miss a Purge that runs just before the insert.
func (s *Store) unstageStale(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) (stale bool, err error) {
	held := retryClaim(ctx, s, key, opts)
	if held == nil || !s.has("retry_exists") {
		return false, nil
	}
	var one int
	found, err := s.row(ctx, "retry_exists", []any{key.Consumer, key.MessageID, held.lease.Seq}, &one)
	if err != nil || found || held.isAcked() {
		return false, err
	}
	err = s.planner.Borrowed(func(ctx context.Context) error {
		_, err := s.exec(ctx, "unstage", key.Consumer, key.MessageID)
		return err
	})(ctx)
	return true, err
}

func (m *Memory) unstageStale(ctx context.Context, row *memoryRow, opts delivery.BeginOptions) (stale bool) {
	held, id := retryClaim(ctx, m, row.key, opts), row.ids[0]
	m.mu.Lock()
	defer m.mu.Unlock()
	if held == nil || m.retries[id] != nil || m.dead[id] != nil || held.isAcked() {
		return false
	}
	m.remove(row)
	return true
}
