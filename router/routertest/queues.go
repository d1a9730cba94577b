package routertest

import (
	"context"
	"slices"
	"sync"
)

// outboxQueue is the queue name of outbox rows. No consumer has an empty name.
const outboxQueue = ""

// queues has the outbox and the inbox queues that the handlers subscribe to. Nothing polls them:
// the harness claims from a queue when that queue has a due row.
type queues struct {
	mu  sync.Mutex
	all []*queue
}

type queue struct {
	ctx      context.Context // the context of the subscription
	name     string
	once     func(context.Context) (int, error)
	claiming sync.RWMutex // keeps the subscription open during a claim
}

func (qs *queues) add(ctx context.Context, name string, once func(context.Context) (int, error)) *queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := &queue{ctx: ctx, name: name, once: once}
	qs.all = append(qs.all, q)
	return q
}

// Adopt implements testhook.Driver.
func (qs *queues) Adopt(ctx context.Context, name string, once func(context.Context) (int, error)) func(context.Context) error {
	q := qs.add(ctx, name, once)
	return func(ctx context.Context) error {
		<-ctx.Done()
		q.claiming.Lock()
		defer q.claiming.Unlock()
		return nil
	}
}

func (qs *queues) named(name string) []*queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(qs.all), func(q *queue) bool { return q.name != name || q.ctx.Err() != nil })
}

// claim publishes or delivers the queue's next due messages.
func (q *queue) claim(ctx context.Context) error {
	q.claiming.RLock()
	defer q.claiming.RUnlock()
	if q.ctx.Err() != nil {
		return nil
	}
	_, err := q.once(ctx)
	return err
}
