package routertest

import (
	"context"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// outboxQueue is the queue name of outbox rows.
const outboxQueue = testhook.OutboxQueue

// queues has the background work that the router has handed over to the harness: its forwarders, the inbox queues of
// its handlers, and its recurring messages. Nothing polls them. The harness claims from a queue when that queue has a
// due row.
type queues struct {
	mu  sync.Mutex
	all []*queue

	schedules []*schedule
}

// queue is a forwarder or an inbox subscriber whose poll loop the harness has replaced.
type queue struct {
	ctx       context.Context                    // the context of the subscription
	name      string                             // the consumer column of its inbox rows, or outboxQueue
	claimOnce func(context.Context) (int, error) // claims the due messages, and publishes or delivers them
	claiming  sync.RWMutex                       // claim holds the read lock, for which the end of the subscription waits
}

// Adopt registers a queue, and returns the replacement for its poll loop. It implements testhook.Driver. The function
// once makes a single claim, and publishes or delivers the claimed messages.
//
// A real poll loop would deliver messages at times that the test cannot control. The replacement only waits for the
// end of the subscription, and the harness makes the claims through [queue.claim].
func (qs *queues) Adopt(ctx context.Context, name string, once func(context.Context) (int, error)) func(context.Context) error {
	qs.mu.Lock()
	defer qs.mu.Unlock()

	q := &queue{ctx: ctx, name: name, claimOnce: once}
	qs.all = append(qs.all, q)

	return func(ctx context.Context) error {
		<-ctx.Done()

		// Wait for a claim that is in progress.
		q.claiming.Lock()
		defer q.claiming.Unlock()
		return nil
	}
}

// named returns the queues with the given name whose subscriptions have not ended.
//
// A name can have several queues. For example, each route of the outbox has a separate forwarder.
func (qs *queues) named(name string) []*queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(qs.all), func(q *queue) bool { return q.name != name || q.ctx.Err() != nil })
}

// consumers returns the names of the inbox queues whose subscriptions have not ended.
func (qs *queues) consumers() (names []string) {
	qs.mu.Lock()
	defer qs.mu.Unlock()

	for _, q := range qs.all {
		if q.name != outboxQueue && q.ctx.Err() == nil {
			names = append(names, q.name)
		}
	}
	return names
}

// claim publishes or delivers the queue's next due messages. It does nothing if the subscription has ended.
func (q *queue) claim(ctx context.Context) error {
	q.claiming.RLock()
	defer q.claiming.RUnlock()

	if q.ctx.Err() != nil {
		return nil
	}

	// The count is not needed, because the harness reads the tables to learn what a claim has changed.
	_, err := q.claimOnce(ctx)
	return err
}
