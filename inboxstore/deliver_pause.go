package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// errPaused releases a claimed message without counting an attempt; see errEnding.
var errPaused = fmt.Errorf("the consumer is paused: %w", context.Canceled)

// pausesOf returns shared, the router's cache of pauses, or a new cache if shared is nil.
func pausesOf(store acceptor, shared *pauses.Cache) *pauses.Cache {
	if shared != nil {
		return shared
	}
	return pauses.NewCache(store.lifecycle().(pauses.Source)) // a *Store or a *Memory
}

// pausable is a queue from which nothing is claimed while its consumer is paused.
type pausable struct {
	outboxstore.Source
	store    acceptor
	consumer string
	pauses   *pauses.Cache
}

// Claim leases due messages. During a pause, it waits for the resume and returns no messages,
// because the caller measures their leases from the start of the call.
func (q pausable) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	switch paused, err := q.pauses.Verify(uow.Detach(ctx), q.consumer); {
	case err != nil:
		return nil, err
	case !paused:
		return q.Source.Claim(ctx, request)
	}
	if testhook.In[testhook.Driver](ctx) == nil && q.pauses.Wait(ctx, q.consumer, nil) {
		wakeConsumer(q.store, q.consumer)
	}
	return nil, nil
}
