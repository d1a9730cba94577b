package inboxstore

import (
	"context"
	"time"
)

// This file implements ForgetProcessed for a Memory. An operator calls it to rebuild a projection: once the inbox
// rows of the processed messages are gone, the broker's redeliveries are handled again. No handler may run
// meanwhile, because a message that it commits would be skipped or repeated by the rebuild.

// ForgetProcessed is like [Store.ForgetProcessed], but forgets all messages in one step. It forgets none
// while a message of the consumer is leased. Memory cannot give up on retrying messages, so let the
// consumer finish them first.
func (m *Memory) ForgetProcessed(
	ctx context.Context,
	consumer string,
	progress func(forgotten int64),
) (forgotten int64, err error) {
	if err := validateForget(ctx, m.Validate(), m.UnitOfWork(), consumer); err != nil {
		return 0, err
	}
	return m.operator.forgetProcessed(ctx, consumer, progress)
}

// forgetProcessed deletes the consumer's processed messages, and returns their number. It fails unless the consumer is
// paused or stopped, and waits until no transaction locks one of its messages. The check for transactions and the
// deletion happen under one hold of the Memory's mutex, so that no handler can begin between them. progress, if set, is
// called once with the result.
func (o *memoryOperator) forgetProcessed(
	ctx context.Context,
	consumer string,
	progress func(int64),
) (forgotten int64, err error) {
	// guard.awaitPausedOrStopped fails if a router can still start a handler of the consumer. awaitHandlers repeats the
	// function below while it reports a running handler, and fails after maxHandlerWait.
	guard := forgetGuard{
		consumer:  consumer,
		pauses:    &o.pauses,
		observers: &o.observers,
		now:       func(context.Context) (time.Time, error) { return time.Now(), nil },
	}

	err = awaitHandlers(ctx, func() (running bool, err error) {
		if err := guard.awaitPausedOrStopped(ctx); err != nil {
			return false, err
		}

		o.mu.Lock()
		defer o.mu.Unlock()

		running, err = o.queue.findRunningHandler(ctx, consumer)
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

// deleteProcessed deletes the inbox rows of the consumer's processed messages, with their retries, dead rows and
// failure counts, and returns the number of messages. It keeps canceled and erased messages, whose redeliveries
// must still be skipped. The caller holds the Memory's mutex.
func (o *memoryOperator) deleteProcessed(consumer string) (n int64) {
	// A message also counts as erased if only the original that EditDead saved has that flag.
	erased := map[string]bool{}
	for _, original := range o.originals {
		if original.erased && original.Consumer == consumer {
			erased[original.Envelope.Message.UUID] = true
		}
	}

	for id, row := range o.dedup.rows {
		canceledOrErased := row.accepted != nil && (row.accepted.canceled || row.accepted.erased)
		mustStaySkipped := erased[row.key.MessageID] || canceledOrErased
		if id.consumer != consumer || !row.isProcessed() || mustStaySkipped {
			continue
		}

		// A row with an idempotency key has two entries in the map. remove deletes both, so the row is counted once.
		o.dedup.remove(row)
		o.records.deleteSuperseded(row.key)
		n++
	}

	return n
}
