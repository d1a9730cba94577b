package inboxstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// source wraps a consumer's queue of accepted messages, or its retry queue, for one subscription.
// It tracks which delivered messages are already stored as processed, retrying or dead, for example
// by the handler's transaction. Their rows are not updated again after the ack or nack.
type source struct {
	outboxstore.Source
	store   acceptor
	retries *listener // the subscription's retry queue; nil if the dialect has none

	mu     sync.Mutex
	claims map[outboxstore.Lease]*claim
}

func newSource(store acceptor, queue outboxstore.Source, retries *listener) *source {
	return &source{Source: queue, store: store, retries: retries, claims: map[outboxstore.Lease]*claim{}}
}

// hold adds c, the lease of a message that is about to be delivered, to s.claims and returns it.
func (s *source) hold(c *claim) *claim {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claims[c.lease] = c
	return c
}

func (s *source) claim(l outboxstore.Lease) *claim {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.claims[l]
}

// writeBack calls fn to store the delivery results in list, leaving out messages that are already
// stored as processed, retrying or dead. Unless fn fails with an error other than a lost lease, it
// then removes all of the list's leases from s.claims.
func writeBack[T any](ctx context.Context, s *source, list []T, lease func(T) outboxstore.Lease, fn func([]T) (int, error)) (int, error) {
	var left []T
	for _, entry := range list {
		if c := s.claim(lease(entry)); c == nil || !c.isSettled() {
			left = append(left, entry)
		}
	}
	n, err := fn(left)
	if err != nil && !errors.Is(err, outboxstore.ErrLeaseLost) {
		return n, err
	}
	ordered, delayed := false, false
	s.mu.Lock()
	for _, entry := range list {
		if c := s.claims[lease(entry)]; c != nil {
			ordered, delayed = ordered || c.ordered, delayed || c.ordered && (c.retry || c.failedBefore)
			delete(s.claims, c.lease)
		}
	}
	s.mu.Unlock()
	// Finishing a message can unblock the next one with the same ordering key. That message can be
	// in the consumer's other queue (accepted messages or retries), so wake that queue too.
	switch {
	case s.retries == nil:
	case delayed:
		wakeConsumer(s.store, s.retries.consumer)
	case ordered:
		s.retries.wakeBlocked(ctx, s.store)
	}
	return n + len(list) - len(left), err
}

// Complete completes the acked messages that were not already completed by a handler's transaction.
func (s *source) Complete(ctx context.Context, leases []outboxstore.Lease, keep bool) (int, error) {
	return writeBack(ctx, s, leases, func(l outboxstore.Lease) outboxstore.Lease { return l },
		func(left []outboxstore.Lease) (int, error) { return s.Source.Complete(ctx, left, keep) })
}

// Release is like [outboxstore.Store.Release], but skips messages that are already stored as
// processed, retrying or dead.
func (s *source) Release(ctx context.Context, releases []outboxstore.Release) (int, error) {
	return writeBack(ctx, s, releases, func(r outboxstore.Release) outboxstore.Lease { return r.Lease },
		func(left []outboxstore.Release) (int, error) { return s.Source.Release(ctx, left) })
}

// Reject is like [outboxstore.Store.Reject], but skips messages that are already stored as
// processed, retrying or dead. A message that was nacked after its handler's transaction committed
// stays processed.
func (s *source) Reject(ctx context.Context, rejections []outboxstore.Rejection) (int, error) {
	return writeBack(ctx, s, rejections, func(r outboxstore.Rejection) outboxstore.Lease { return r.Lease },
		func(left []outboxstore.Rejection) (int, error) {
			others := s.buryUndecodable(storage.WithoutOptions(ctx), left)
			n, err := s.Source.Reject(ctx, others)
			return n + len(left) - len(others), err
		})
}

// Renew extends the leases of messages. It skips a message whose result is already stored, or whose
// row a handler's transaction has locked. A row that gets locked during the call is not reported as
// a lost lease, because the lock keeps other subscribers from claiming it.
func (s *source) Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error) {
	var waiting []outboxstore.Lease
	before := map[outboxstore.Lease]int{}
	for _, l := range leases {
		fences, waits := 0, true
		if c := s.claim(l); c != nil {
			fences, waits = c.look()
		}
		if waits {
			waiting = append(waiting, l)
			before[l] = fences
		}
	}
	n, err := s.Source.Renew(ctx, waiting, lease)
	return n, lostOf(err, func(l outboxstore.Lease) bool {
		c := s.claim(l)
		if c == nil {
			return true
		}
		fences, waits := c.look()
		return waits && fences == before[l]
	})
}

// lostOf filters an *outboxstore.LeaseLostError down to the leases for which lost returns true, and
// returns nil if none remain. It returns any other error unchanged.
func lostOf(err error, lost func(outboxstore.Lease) bool) error {
	var e *outboxstore.LeaseLostError
	if !errors.As(err, &e) {
		return err
	}
	left := *e
	left.Lost = nil
	for _, l := range e.Lost {
		if lost(l) {
			left.Lost = append(left.Lost, l)
		}
	}
	if len(left.Lost) == 0 {
		return nil
	}
	return &left
}
