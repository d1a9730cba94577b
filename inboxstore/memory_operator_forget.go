package inboxstore

import (
	"context"
	"time"
)

// ForgetProcessed is like [Store.ForgetProcessed], but forgets all messages in one step. It forgets none
// while a message of the consumer is leased. Memory cannot give up on retrying messages, so let the
// consumer finish them first.
func (m *Memory) ForgetProcessed(
	ctx context.Context,
	consumer string,
	progress func(forgotten int64),
) (forgotten int64, err error) {
	if err := checkForget(ctx, m.Validate(), m.UnitOfWork(), consumer); err != nil {
		return 0, err
	}
	return m.operator.forgetProcessed(ctx, consumer, progress)
}

// forgetProcessed waits until no transaction locks a message of the consumer, and then deletes its processed
// messages. The check and the deletion hold the lock together.
func (o *memoryOperator) forgetProcessed(
	ctx context.Context,
	consumer string,
	progress func(int64),
) (forgotten int64, err error) {
	guard := forgetGuard{
		consumer:  consumer,
		pauses:    &o.pauses,
		observers: &o.observers,
		now:       func(context.Context) (time.Time, error) { return time.Now(), nil },
	}

	err = awaitHandlers(ctx, func() (running bool, err error) {
		if err := guard.check(ctx); err != nil {
			return false, err
		}

		o.mu.Lock()
		defer o.mu.Unlock()

		running, err = o.queue.isHandling(ctx, consumer)
		if err != nil {
			return running, err
		}

		if !running {
			forgotten = o.deleteProcessed(consumer)
		}
		return running, nil
	})
	if err != nil {
		return forgotten, wrapForget(consumer, err)
	}

	if progress != nil {
		progress(forgotten)
	}
	return forgotten, nil
}

// deleteProcessed deletes the consumer's processed messages that are neither canceled nor erased, and
// returns their number. The caller holds the lock.
func (o *memoryOperator) deleteProcessed(consumer string) (n int64) {
	erased := map[string]bool{}
	for _, original := range o.edited {
		if original.erased && original.Consumer == consumer {
			erased[original.Envelope.Message.UUID] = true
		}
	}

	for id, row := range o.dedup.rows {
		canceledOrErased := row.accepted != nil && (row.accepted.canceled || row.accepted.erased)
		marked := erased[row.key.MessageID] || canceledOrErased
		if id.consumer != consumer || !row.isProcessed() || marked {
			continue
		}

		o.dedup.remove(row)
		o.records.drop(row.ids[0])
		n++
	}

	return n
}
