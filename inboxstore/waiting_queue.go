package inboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// wakeWhenDue makes a subscriber of this process look when a message is due. It looks for those of others less often.
func (s *Store) wakeWhenDue(consumer string, wait time.Duration) {
	time.AfterFunc(wait, func() { s.wakeStored(rowformat.RetryQueue(consumer)) })
}

// waitingMessages is the queue of a consumer's failed messages. What is completed there has had its next try: whether it was
// handled says its inbox row.
type waitingMessages struct {
	*outboxstore.Store
	store *Store
}

func (s *Store) openWaiting(consumer string) outboxstore.Source {
	if !s.has("retried") {
		return nil
	}
	return waitingMessages{s.stored.subscribed(rowformat.RetryQueue(consumer)), s}
}

// Reject makes messages due again whose delivery was nacked. That was an interruption: a failure would have been counted, and Postpone have
// written the message anew.
func (w waitingMessages) Reject(ctx context.Context, rejections []outboxstore.Rejection) (int, error) {
	return w.Release(ctx, released(rejections))
}

func released(rejections []outboxstore.Rejection) []outboxstore.Release {
	releases := make([]outboxstore.Release, len(rejections))
	for i, r := range rejections {
		releases[i] = outboxstore.Release{Lease: r.Lease, Delay: r.Delay}
	}
	return releases
}

// Complete deletes messages. One that is not there any more was written anew, or is dead.
func (w waitingMessages) Complete(ctx context.Context, leases []outboxstore.Lease, _ bool) (int, error) {
	if len(leases) == 0 {
		return 0, nil
	}
	list, err := wireLeases(leases)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	err = w.store.own(ctx, func(ctx context.Context) error {
		_, err := w.store.exec(ctx, "retried", list)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("inboxstore: complete: %w", err)
	}
	return len(leases), nil
}
