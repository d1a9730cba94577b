package outboxstore

import (
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// amend applies a to the buffered messages. stored is the result for the outbox table, which takes
// precedence: a buffered message with the same ID is a duplicate.
func (c *collector) amend(ctx context.Context, a amendment, stored inbox.ChangeResult) inbox.ChangeResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	published := func(b buffered) bool {
		return b.amendment == nil && b.envelope.Topic == a.topic && b.envelope.Message.UUID == a.id
	}
	canceled := func(b buffered) bool {
		return b.amendment != nil && *b.amendment == amendment{topic: a.topic, id: a.id, cancel: true}
	}
	switch {
	case c.closed:
		return stored
	case stored.State != "":
		if a.cancel && stored.InTime { // the duplicate would conflict with the canceled row
			c.buffer = slices.DeleteFunc(c.buffer, published)
		}
		return stored
	case !slices.ContainsFunc(c.buffer, published):
		return stored
	case slices.ContainsFunc(c.buffer, canceled):
		return inbox.ChangeResult{InTime: a.cancel, State: inbox.StateCanceled}
	}
	c.buffer = append(c.buffer, buffered{amendment: &a})
	_ = c.work.AfterEnd(ctx, func(committed bool) { // fails if there is no transaction to observe
		c.mu.Lock()
		defer c.mu.Unlock()
		if !committed && !c.closed {
			c.buffer = slices.DeleteFunc(c.buffer, func(b buffered) bool { return b.amendment == &a })
		}
	})
	return a.applied()
}

// stageBuffered inserts the buffered messages and repeats the buffered amendments, in their
// original order.
func stageBuffered(ctx context.Context, store appender, buffer []buffered) error {
	var run []Envelope
	for _, b := range buffer {
		a := b.amendment
		if a == nil {
			run = append(run, b.envelope)
			continue
		}
		if err := stage(ctx, store, run); err != nil {
			return err
		}
		run = nil
		result, err := store.amendRow(ctx, *a)
		if err != nil {
			return fmt.Errorf("outboxstore: %s: %w", a.op(), err)
		}
		// The handler was told that it was in time, so it must not commit otherwise. The state is
		// empty if the message was skipped because its idempotency key is a duplicate.
		if !result.InTime && result.State != "" {
			return fmt.Errorf("outboxstore: %s: another transaction has added the buffered message %q of topic %q, and its state is already %s", a.op(), a.id, a.topic, result.State)
		}
	}
	if len(run) == 0 {
		return nil
	}
	return stage(ctx, store, run)
}
