package outboxstore

import (
	"context"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// collector buffers the messages published by a handler that runs outside a transaction. They are
// inserted into the outbox later, in a transaction.
type collector struct {
	work *uow.UnitOfWork

	mu     sync.Mutex
	buffer []buffered
	closed bool
}

// buffered is a message or, if amendment is set, a change to an earlier message in the buffer.
type buffered struct {
	envelope  Envelope
	amendment *amendment
}

type collectorKey struct{}

// Collect returns a context in which [Store.Publisher] buffers messages in memory instead of
// inserting them. It is for handlers that run outside a transaction.
//
// The returned stage function stops the buffering and inserts the buffered messages, in publish
// order, in the unit of work of its context. If that transaction is rolled back, stage can be
// called again with a new one.
//
// If the handler starts a unit of work on this database, messages published in that unit of work
// are inserted there directly and are not buffered.
//
// [Store.Cancel] and [Store.Reschedule] apply to the buffered messages if they are called with the
// returned context.
func (s *Store) Collect(ctx context.Context) (collecting context.Context, stage func(ctx context.Context) error) {
	return collect(ctx, s)
}

func collect(ctx context.Context, store appender) (context.Context, func(ctx context.Context) error) {
	c := &collector{work: store.UnitOfWork()}
	return context.WithValue(ctx, collectorKey{}, c), func(ctx context.Context) error {
		return stageBuffered(output.WithoutDelay(ctx), store, c.end())
	}
}

// collectorOf returns the message buffer that Collect put in ctx. It returns nil if there is none,
// or if the buffer's store does not use work.
func collectorOf(ctx context.Context, work *uow.UnitOfWork) *collector {
	if c, _ := ctx.Value(collectorKey{}).(*collector); c != nil && c.work == work {
		return c
	}
	return nil
}

// open returns [uow.ErrEnded] if the collector no longer accepts messages because the handler has
// finished.
func (c *collector) open() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return uow.ErrEnded
	}
	return nil
}

// add buffers copies of the envelopes, so that later changes by the caller do not affect them.
func (c *collector) add(envelopes []Envelope) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range envelopes {
		c.buffer = append(c.buffer, buffered{envelope: e.copy()})
	}
}

func (c *collector) end() []buffered {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return c.buffer
}
