package subscriber

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// trackedQueue wraps a consumer's queue of accepted messages, or its retry queue, for one subscription.
// It tracks which delivered messages are already stored as processed, retrying or dead, for example
// by the handler's transaction. Their rows are not updated again after the ack or nack.
type trackedQueue struct {
	queue.Source
	queues   *Queues
	consumer string
	retries  *wakeup.Listener // the subscription's retry queue

	mu                  sync.Mutex
	claims              map[queue.Lease]*heldLease // the deliveries that have begun and are not written back yet
	untrackedLeaseUntil time.Time                  // the earliest expiry of the leases that are not in claims yet
}

// newTrackedQueue wraps source in a trackedQueue. retries can be nil.
func newTrackedQueue(queues *Queues, source queue.Source, consumer string, retries *wakeup.Listener) *trackedQueue {
	return &trackedQueue{Source: source, queues: queues, consumer: consumer, retries: retries, claims: map[queue.Lease]*heldLease{}}
}

// track adds c, the lease of a message that is about to be delivered, to s.claims. It also gives c its first expiry
// time, which renewals then advance.
func (s *trackedQueue) track(c *heldLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claims[c.Lease] = c
	c.leaseUntil = s.untrackedLeaseUntil
}

// claimFor returns the claim of a delivered message, or nil if the lease has not been delivered or is
// finished.
func (s *trackedQueue) claimFor(l queue.Lease) *heldLease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.claims[l]
}

// isDelivering reports whether a delivery of the row is in progress, under any lease.
func (s *trackedQueue) isDelivering(seq int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for lease := range s.claims {
		if lease.Seq == seq {
			return true
		}
	}
	return false
}

// writeBack calls fn to store the delivery results in list, leaving out messages that are already
// stored as processed, retrying or dead. Unless fn fails with an error other than a lost lease, it
// then removes all of the list's leases from s.claims.
//
// It also wakes the subscribers of messages that the finished ones may have blocked.
func writeBack[T any](
	ctx context.Context,
	s *trackedQueue,
	list []T,
	lease func(T) queue.Lease,
	fn func([]T) error,
) error {
	var toWrite []T
	for _, entry := range list {
		if c := s.claimFor(lease(entry)); c == nil || !c.HasNothingToWrite() {
			toWrite = append(toWrite, entry)
		}
	}

	err := fn(toWrite)
	if err != nil && !reportsLostLeases(err) {
		return err
	}

	err = s.ignoreObsoleteLeases(ctx, err)

	anyOrdered := false      // some finished message has an ordering key
	anyOrderedRetry := false // some finished message has an ordering key, and was a retry or had failed before

	s.mu.Lock()
	for _, entry := range list {
		if c := s.claims[lease(entry)]; c != nil {
			anyOrdered = anyOrdered || c.HasOrderingKey
			anyOrderedRetry = anyOrderedRetry || (c.HasOrderingKey && (c.InRetryQueue || c.FailedBefore))
			delete(s.claims, c.Lease)
		}
	}
	s.mu.Unlock()

	// Finishing a message can unblock the next one with the same ordering key. That message can be in the consumer's
	// other queue (accepted messages or retries), whose engine must be woken. If a finished message was a retry or
	// had failed before, both queues are woken. Other ordered messages are ordinary traffic, so WakeBlocked first
	// checks whether the retry queue has anything to unblock.
	if anyOrderedRetry {
		s.queues.listeners.WakeUnblocked(s.consumer)
	} else if anyOrdered {
		s.queues.listeners.WakeBlocked(ctx, s.retries)
	}

	return err
}

// Complete completes the acked messages that were not already completed by a handler's transaction.
func (s *trackedQueue) Complete(ctx context.Context, leases []queue.Lease) error {
	leaseOf := func(l queue.Lease) queue.Lease { return l }

	return writeBack(ctx, s, leases, leaseOf, func(left []queue.Lease) error {
		return s.Source.Complete(ctx, left)
	})
}

// Release is like the Release of its queue, but skips messages that are already stored as processed, retrying or dead.
//
// If a shutdown has interrupted a message's handler, Release moves the message's due time to now. With its old due
// time, the message would be claimed first again, and could hang again before any other message runs.
func (s *trackedQueue) Release(ctx context.Context, releases []queue.Release) error {
	leaseOf := func(r queue.Release) queue.Lease { return r.Lease }

	return writeBack(ctx, s, releases, leaseOf, func(left []queue.Release) error {
		for i, r := range left {
			if c := s.claimFor(r.Lease); c != nil && c.interrupted.Load() {
				left[i].Delay = max(r.Delay, time.Microsecond) // a delay of 0 keeps the due time
			}
		}
		return s.Source.Release(ctx, left)
	})
}

// Reject is like the Reject of its queue, but skips messages that are already stored as processed, retrying or dead.
// A message that was nacked after its handler's transaction committed stays processed. A message that could not be
// decoded is marked as dead.
func (s *trackedQueue) Reject(ctx context.Context, rejections []storage.Rejection) error {
	leaseOf := func(r storage.Rejection) queue.Lease { return r.Lease }

	return writeBack(ctx, s, rejections, leaseOf, func(left []storage.Rejection) error {
		return s.Source.Reject(ctx, s.buryUndecodable(ctx, left))
	})
}

// Renew extends the leases of messages. It skips a message whose result is already stored, or whose row a handler's
// transaction has locked. A row that gets locked during the call is not reported as a lost lease, because the lock
// keeps other subscribers from claiming it.
//
// Renew also records the new expiry times in s.claims, and signals the handlers in leased mode whose leases are lost.
func (s *trackedQueue) Renew(ctx context.Context, leases []queue.Lease, lease time.Duration) error {
	var toRenew []queue.Lease
	fencesBefore := map[queue.Lease]int{} // how often each row had been fenced before the renewal
	for _, l := range leases {
		fences := 0
		renew := true
		if c := s.claimFor(l); c != nil {
			fences, renew = c.RenewalState()
		}

		if renew {
			toRenew = append(toRenew, l)
			fencesBefore[l] = fences
		}
	}

	began := time.Now()
	err := s.Source.Renew(ctx, toRenew, lease)
	s.noteRenewal(toRenew, began.Add(lease), err)

	// The renewal also skips a row that its own delivery has locked or finished meanwhile. A skipped lease is therefore
	// lost only if it still needs renewal, no transaction has fenced its row or recorded its start during the call, and
	// no failure is being stored.
	err = filterLostLeases(err, func(l queue.Lease) bool {
		c := s.claimFor(l)
		if c == nil {
			return true
		}
		fences, renew := c.RenewalState()
		return renew && fences == fencesBefore[l] && !c.mayHaveLockedSince(began) && !c.isStoringFailure()
	})

	err = s.ignoreObsoleteLeases(ctx, err)
	s.signalNotRenewed(err)
	return err
}

// reportsLostLeases reports whether err comes from a write that has succeeded, except for the rows whose leases were lost.
func reportsLostLeases(err error) bool {
	return err != nil && errors.As(err, new(*queue.LostLeasesError))
}

// filterLostLeases filters a [*queue.LostLeasesError] down to the leases for which lost returns true, and
// returns nil if none remain. It returns any other error unchanged.
func filterLostLeases(err error, lost func(queue.Lease) bool) error {
	var e *queue.LostLeasesError
	if !errors.As(err, &e) {
		return err
	}

	filtered := queue.LostLeasesError{Op: e.Op, Asked: e.Asked}
	for _, l := range e.Leases {
		if lost(l) {
			filtered.Leases = append(filtered.Leases, l)
		}
	}

	if len(filtered.Leases) == 0 {
		return nil
	}

	return &filtered
}

// Claim leases due messages. It adds a suffix to the lease's owner that means "not started", so
// Cancel and Reschedule can still end the lease. Recording the start removes the suffix. The first call also
// initializes s.untrackedLeaseUntil.
func (s *trackedQueue) Claim(ctx context.Context, request queue.ClaimRequest) ([]*queue.Row, error) {
	request.Owner += rowformat.ClaimedSuffix

	s.mu.Lock()
	if s.untrackedLeaseUntil.IsZero() { // renewals advance it from here on
		s.untrackedLeaseUntil = time.Now().Add(request.Lease)
	}
	s.mu.Unlock()

	return s.Source.Claim(ctx, request)
}

// undecodableDelay is the backoff of an undecodable message that could not be marked as dead.
const undecodableDelay = time.Minute

// buryUndecodable marks messages as dead if their row could not be decoded, and returns the remaining rejections. The
// engine sets Allowed, the number of rejections at which a row becomes dead, to 1 for such a row. Every other
// rejection of an inbox queue has a far higher limit. If marking a message fails, its rejection is returned too, with
// that error and undecodableDelay.
//
// The queue's Reject method cannot do this, because it does not delete the message's inbox row.
func (s *trackedQueue) buryUndecodable(
	ctx context.Context,
	rejections []storage.Rejection,
) (left []storage.Rejection) {
	for _, r := range rejections {
		isUndecodable := r.Allowed == 1
		if isUndecodable {
			err := s.queues.retries.BuryUndecodable(ctx, r)
			if err == nil {
				continue
			}

			r.Delay = undecodableDelay
			r.Error = fmt.Sprintf("%s; marking the message as dead failed: %v", r.Error, err)
		}

		left = append(left, r)
	}

	return left
}

// pausesOf returns shared, the router's cache of pauses, or a new cache if shared is nil.
func pausesOf(queues *Queues, shared *pauses.Cache) *pauses.Cache {
	if shared != nil {
		return shared
	}
	return pauses.NewCache(queues.store)
}

// pausableQueue is a queue from which nothing is claimed while its consumer is paused.
type pausableQueue struct {
	queue.Source
	queues   *Queues
	consumer string
	pauses   *pauses.Cache
}

// Claim leases due messages. During a pause, it waits for the resume and then returns no messages. The engine
// measures a lease from the start of the call, so a lease that was taken after the wait could look expired.
func (q pausableQueue) Claim(ctx context.Context, request queue.ClaimRequest) ([]*queue.Row, error) {
	// PausedInTransaction would query in a transaction that ctx carries, which Detach removes.
	paused, err := q.pauses.PausedInTransaction(uow.Detach(ctx), q.consumer)
	if err != nil {
		return nil, err
	}
	if !paused {
		return q.Source.Claim(ctx, request)
	}

	if testhook.In[testhook.Driver](ctx) != nil { // a test runs the claims one by one, and must not wait
		return nil, nil
	}

	var noEndingSignal <-chan struct{}
	resumed := q.pauses.WaitForResume(ctx, q.consumer, noEndingSignal)

	// This call returns no messages, so the wake-up makes the engine claim again without waiting for its next poll.
	if resumed {
		q.queues.listeners.Wake(q.consumer)
	}

	return nil, nil
}
