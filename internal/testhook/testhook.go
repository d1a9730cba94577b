// Package testhook lets package routertest control time and polling. The hooks travel in contexts
// that only routertest creates, so they have no effect in production.
package testhook

import (
	"context"
	"time"
)

// OutboxQueue is the queue name of the outbox. No consumer has an empty name.
const OutboxQueue = ""

// Driver replaces the poll loops of the forwarders and the inbox subscribers. It is in the context
// of the router.
type Driver interface {
	// Adopt takes over a queue until ctx is canceled. once claims due messages and publishes or
	// delivers them. The caller runs the returned function instead of its poll loop.
	Adopt(ctx context.Context, queue string, once func(context.Context) (int, error)) func(context.Context) error
	// AdoptSchedule takes over a recurring message. send appends the ticks that are due at now, and
	// returns the next tick. Its first call starts the schedule.
	AdoptSchedule(send func(ctx context.Context, now time.Time) (next time.Time, err error))
}

// Step replaces the timers of a delivery. It is in the context of the message. A delivery with a
// Step has no jitter, and no delay between its immediate retries.
type Step interface {
	// Hold waits until d has passed on the test's clock. It returns false if ctx is canceled or
	// ending is closed first.
	Hold(ctx context.Context, d time.Duration, ending <-chan struct{}) bool
	// Scheduled reports that a message was stored for a retry after d.
	Scheduled(consumer, messageID string, d time.Duration)
	// Batched reports that the message is queued for a batch handler. The returned channel is
	// closed when no more messages will join the batch.
	Batched() <-chan struct{}
	// Now returns the time on the test's clock.
	Now() time.Time
	// Refills reports that a throttled queue can start another message after d.
	Refills(queue string, d time.Duration)
	// BeforeCommit reports that a call of Do is about to commit the transaction of ctx, which is not
	// the transaction of a handler. It calls runtime.Goexit to simulate a crash.
	BeforeCommit(ctx context.Context)
}

// Handler describes the handler of a subscription. It is in the context of Subscribe, and its
// method can be called after the handler has started.
type Handler interface {
	// Describe returns the handler's name, and whether later messages wait for an unacked message.
	Describe() (name string, ordered bool)
	// Paused reports whether the handler's consumer is paused.
	Paused() bool
}

// key is the context key of the hook of type T. Each hook type thus has a separate key.
type key[T any] struct{}

// With returns a context that carries hook.
func With[T any](ctx context.Context, hook T) context.Context {
	return context.WithValue(ctx, key[T]{}, hook)
}

// In returns the hook of type T in ctx, or nil.
//
// Production code calls it with [Driver], [Step] or [Handler], and uses real timers and polling if it gets nil.
func In[T any](ctx context.Context) T {
	hook, _ := ctx.Value(key[T]{}).(T)
	return hook
}
