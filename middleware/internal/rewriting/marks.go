package rewriting

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A consumer is marked once one of its middlewares has split a message and given the message's own ID to a part.
// For such a consumer, a processed ID does not prove that the whole message is processed. This file keeps the mark
// in memory, and shares it with other processes through the store.
//
// A part is one of the messages that a middleware passes on for a single delivery. Without the mark, a message whose
// first part has succeeded would be acked as a duplicate after a later part has failed, and that part would be lost.

const (
	// MarkTimeout limits a query for the mark. It is short, because the query needs a second connection, and the
	// subscriber's transaction can hold the pool's only one.
	MarkTimeout = time.Second
	// markRetryDelay is the time until a missing mark is read again, or a failed write is repeated.
	markRetryDelay = 5 * time.Second
	// markRenewalInterval is the time until a mark is written again. The mark needs renewing, because an erasure by an
	// earlier release of the library can delete it.
	markRenewalInterval = time.Hour
)

// consumerRateLimiter limits an action per consumer. The zero value is ready to use.
type consumerRateLimiter struct{ consumers sync.Map }

// rateLimitState holds the earliest time of one consumer's next action. Its mutex is held while an action runs.
type rateLimitState struct {
	sync.Mutex
	next time.Time
}

// doIfDue calls action, unless the delay that the consumer's previous action returned is still running. It waits
// for a running action.
func (t *consumerRateLimiter) doIfDue(consumer string, action func() (delay time.Duration)) {
	entry, ok := t.consumers.Load(consumer)
	if !ok {
		entry, _ = t.consumers.LoadOrStore(consumer, new(rateLimitState))
	}

	state := entry.(*rateLimitState)
	state.Lock()
	defer state.Unlock()

	if time.Now().Before(state.next) {
		return
	}

	delay := action()
	state.next = time.Now().Add(delay)
}

// isMarkedSplitting reports whether this process knows that the consumer gives a message's own ID to a part.
func (w *Watcher) isMarkedSplitting() bool {
	_, marked := w.Consumers.markedSplitting.Load(w.Entered.Key.Consumer)
	return marked
}

// markIfSplit marks the consumer as splitting, in memory and in the store, if a middleware has given the message's own
// ID to a part of d. A failed write is only logged, and a later call repeats it.
func (w *Watcher) markIfSplit(d *delivery.Delivery) {
	if !d.HasPartWithOwnID() {
		return
	}

	c := w.Consumers
	key := w.Entered.Key
	c.markedSplitting.Store(key.Consumer, true)

	if c.Parts == nil { // a custom store has no marks
		return
	}

	c.markWrites.doIfDue(key.Consumer, func() time.Duration {
		// The mark describes the consumer, so it is written even if this delivery is canceled or its transaction rolls
		// back.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(w.Context)), MarkTimeout)
		defer cancel()
		if err := c.Parts.MarkSplitting(ctx, key.Consumer); err != nil {
			w.Host.LogUnrecorded(err, "mark split")
			return markRetryDelay
		}
		return markRenewalInterval
	})
}

// LoadMark reads from the store whether another process has marked the consumer, and if so, marks it in memory too.
// The query runs outside any transaction, and continues after the delivery is canceled, for at most timeout.
func (w *Watcher) LoadMark(timeout time.Duration) error {
	c := w.Consumers
	key := w.Entered.Key

	// There is nothing to read if the store has no marks, if the key is invalid, or if the mark is already known.
	if c.Parts == nil || key.Validate() != nil || w.isMarkedSplitting() {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(w.Context)), timeout)
	defer cancel()

	splitting, err := c.Parts.IsSplitting(ctx, key.Consumer)
	if splitting {
		c.markedSplitting.Store(key.Consumer, true)
	}

	return err
}

// RefreshMark calls LoadMark at most once per consumer and markRetryDelay. Most consumers are never marked, and would
// otherwise repeat the query for every stored or failed message.
func (w *Watcher) RefreshMark() {
	w.Consumers.markReads.doIfDue(w.Entered.Key.Consumer, func() time.Duration {
		_ = w.LoadMark(MarkTimeout) // the delivery's next statement reports an unavailable database
		return markRetryDelay
	})
}
