package outboxstore

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// collector buffers the messages published by a handler that runs outside a transaction. They are
// inserted into the outbox later, in a transaction.
type collector struct {
	store *Store

	mu     sync.Mutex
	buffer []collectedEntry
	closed bool // the buffer no longer changes
}

// collectedEntry is a message or, if amendment is set, a call of Cancel or Reschedule for an earlier message in the
// buffer.
type collectedEntry struct {
	envelope  Envelope
	site      dryRunSite // of the Publish call, which has returned by the time that the message is inserted
	amendment *amendment
}

// collectorKey is the context key of the collector.
type collectorKey struct{}

// collect implements [storeapi.OutboxProtocol.Collect].
func collect(ctx context.Context, store *Store) (context.Context, storeapi.Collected) {
	c := &collector{store: store}
	return context.WithValue(ctx, collectorKey{}, c), c
}

// Insert implements [storeapi.Collected].
func (c *collector) Insert(ctx context.Context) error {
	// Publish has already copied each message's delay into its metadata. Hide any delay in ctx, which would
	// otherwise apply to the messages that were published without one.
	return insertCollected(output.WithoutDelay(ctx), c.store, c.closeAndList())
}

// Close implements [storeapi.Collected].
func (c *collector) Close() (hasEntries bool) { return len(c.closeAndList()) > 0 }

// collectorOf returns the message buffer that Collect put in ctx. It returns nil if there is none,
// or if the buffer's store does not use work.
func collectorOf(ctx context.Context, work *uow.UnitOfWork) *collector {
	if c, _ := ctx.Value(collectorKey{}).(*collector); c != nil && c.store.UnitOfWork() == work {
		return c
	}
	return nil
}

// checkOpen returns [uow.ErrEnded] if the collector no longer accepts messages because the handler has
// finished.
func (c *collector) checkOpen() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return uow.ErrEnded
	}
	return nil
}

// add buffers copies of the envelopes, so that later changes by the caller do not affect them. It
// returns [uow.ErrEnded] if the handler has finished since the call of checkOpen.
func (c *collector) add(envelopes []Envelope, site dryRunSite) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return uow.ErrEnded
	}

	for _, e := range envelopes {
		c.buffer = append(c.buffer, collectedEntry{envelope: e.clone(), site: site})
	}

	return nil
}

// closeAndList stops the buffering, and returns the buffer. It does not empty the buffer, so that the caller can insert
// the same entries again after a rollback.
func (c *collector) closeAndList() []collectedEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return c.buffer
}

// amend applies a cancellation or rescheduling to the buffered messages, and returns the result for the handler. The
// caller has already tried the same request on the outbox table, with the result tableResult. An empty
// tableResult.State means that the table has no such message.
//
// If the table has the message, its result counts, because a buffered message with the same ID is only a duplicate. If
// only the buffer has the message, amend appends the amendment to the buffer, and [insertCollected] applies it after
// inserting the message. A canceled message thus gets a canceled row, as it would without the buffer.
func (c *collector) amend(ctx context.Context, a amendment, tableResult inbox.ChangeResult) inbox.ChangeResult {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return tableResult
	}

	isMessage := func(b collectedEntry) bool {
		return b.amendment == nil && b.envelope.Topic == a.topic && b.envelope.Message.UUID == a.messageID
	}
	isCancellation := func(b collectedEntry) bool {
		return b.amendment != nil && *b.amendment == amendment{topic: a.topic, messageID: a.messageID, cancel: true}
	}

	if inTable := tableResult.State != ""; inTable {
		// InTime means that the row is now canceled. Inserting a duplicate of a canceled row fails with ErrConflict, so
		// drop any such duplicate from the buffer.
		if a.cancel && tableResult.InTime {
			c.buffer = slices.DeleteFunc(c.buffer, isMessage)
		}
		return tableResult
	}

	if !slices.ContainsFunc(c.buffer, isMessage) {
		return tableResult
	}

	// The message is already canceled. Canceling it again succeeds, but it is too late to reschedule it.
	if slices.ContainsFunc(c.buffer, isCancellation) {
		return inbox.ChangeResult{InTime: a.cancel, State: inbox.StateCanceled}
	}

	c.buffer = append(c.buffer, collectedEntry{amendment: &a})

	// The handler may have made this call in a transaction that it has begun itself. A rollback would undo a change to
	// the table, so it must remove the buffered amendment too. AfterEnd fails if ctx has no transaction whose end it
	// can observe, and the amendment then stays.
	_ = backend.Of(c.store.UnitOfWork()).AfterEnd(ctx, func(committed bool) {
		c.mu.Lock()
		defer c.mu.Unlock()

		if !committed && !c.closed {
			c.buffer = slices.DeleteFunc(c.buffer, func(b collectedEntry) bool { return b.amendment == &a })
		}
	})

	return a.inTimeResult()
}

// insertCollected inserts the buffered messages and applies the buffered amendments, in their original order, in the
// transaction of ctx.
func insertCollected(ctx context.Context, store *Store, buffer []collectedEntry) error {
	from := 0 // the first message since the last amendment; the messages up to the next one are inserted together
	for i, b := range buffer {
		a := b.amendment
		if a == nil {
			continue
		}

		if err := insertCollectedMessages(ctx, store, buffer[from:i]); err != nil {
			return err
		}
		from = i + 1

		result, err := store.operator.amend(ctx, *a)
		if err != nil {
			return fmt.Errorf("outboxstore: %s: %w", a.op(), err)
		}

		// amend has told the handler that its change succeeded. Since then, another transaction may have added the same
		// message, and a forwarder may have claimed it. The change is then too late. Fail, so that the handler's work
		// does not commit on a false answer.
		//
		// An empty state means that there is no such row, which is harmless: the insert has skipped the message,
		// because its idempotency key is a duplicate.
		if !result.InTime && result.State != "" {
			return fmt.Errorf("outboxstore: %s: another transaction has added the buffered message %q of topic %q, and its state is already %s", a.op(), a.messageID, a.topic, result.State)
		}
	}

	return insertCollectedMessages(ctx, store, buffer[from:])
}

// insertCollectedMessages inserts entries, none of which is an amendment, in the transaction of ctx.
func insertCollectedMessages(ctx context.Context, store *Store, entries []collectedEntry) error {
	if len(entries) == 0 {
		return nil
	}

	envelopes := make([]Envelope, len(entries))
	for i, entry := range entries {
		envelopes[i] = entry.envelope
	}

	results, err := appendPublished(ctx, store, envelopes)
	if err != nil {
		return err
	}

	for i, entry := range entries {
		entry.site.logIfSkipped(ctx, store.UnitOfWork(), entry.envelope, results[i])
	}

	return nil
}
