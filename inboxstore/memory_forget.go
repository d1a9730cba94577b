package inboxstore

import (
	"context"
	"time"
)

// ForgetProcessed is like [Store.ForgetProcessed], but forgets all messages in one step. It forgets none
// while a message of the consumer is leased. Memory cannot give up on retrying messages, so let the
// consumer finish them first.
func (m *Memory) ForgetProcessed(ctx context.Context, consumer string, progress func(forgotten int64)) (forgotten int64, err error) {
	if err := checkForget(ctx, m.Validate(), m.UnitOfWork(), consumer); err != nil {
		return 0, err
	}
	guard := forgetGuard{
		consumer: consumer, pauses: &m.pauses, observers: &m.observers,
		now: func(context.Context) (time.Time, error) { return time.Now(), nil },
	}
	err = awaitHandlers(ctx, func() (running bool, err error) {
		if err := guard.check(ctx); err != nil {
			return false, err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if running, err = m.isHandling(ctx, consumer); !running && err == nil {
			forgotten = m.deleteProcessed(consumer)
		}
		return running, err
	})
	if err == nil && progress != nil {
		progress(forgotten)
	}
	return forgotten, wrapForget(consumer, err)
}

// isHandling reports whether a transaction locks a message of the consumer. Otherwise it returns
// errStillHandling if a message is leased. The caller holds the lock.
func (m *Memory) isHandling(ctx context.Context, consumer string) (locked bool, err error) {
	for id, row := range m.rows {
		if id.consumer != consumer {
			continue
		}
		if row.owner != nil || row.accepted != nil && row.accepted.fencedBy != nil {
			return true, nil
		}
		if left, _ := row.leased(); left > 0 || row.unhandled() && m.isClaimed(ctx, row) {
			err = errStillHandling
		}
	}
	if m.isChanging(consumer) {
		return true, nil
	}
	return false, err
}

// isClaimed reports whether an accepted message has a lease that has not expired. The caller holds the lock.
func (m *Memory) isClaimed(ctx context.Context, row *memoryRow) bool {
	queued, err := m.queues[row.key.Consumer].Read(context.WithoutCancel(ctx), row.accepted.seq)
	return err == nil && queued.LeaseUntil.After(time.Now())
}

// deleteProcessed deletes the consumer's processed messages that are neither canceled nor erased, and
// returns their number. The caller holds the lock.
func (m *Memory) deleteProcessed(consumer string) (n int64) {
	erased := map[string]bool{}
	for _, original := range m.edited {
		if original.erased && original.Consumer == consumer {
			erased[original.Envelope.Message.UUID] = true
		}
	}
	for id, row := range m.rows {
		marked := erased[row.key.MessageID] || row.accepted != nil && (row.accepted.canceled || row.accepted.erased)
		if id.consumer != consumer || !row.processed() || marked {
			continue
		}
		m.remove(row)
		delete(m.dead, row.ids[0])
		delete(m.retries, row.ids[0])
		delete(m.failures, row.ids[0])
		n++
	}
	return n
}
