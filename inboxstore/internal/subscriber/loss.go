package subscriber

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A queue reports a lease as lost whenever a write skips its row. This file recognizes the cases in
// which no other subscriber has claimed the message, so that they are not logged as errors. It
// affects only the report: the writes that start a handler or fence its message check the lease token themselves.

// noteRenewal records until as the new expiry of the leases that a renewal has extended. err is the renewal's error,
// which lists the leases that it has skipped. noteRenewal also advances s.untrackedLeaseUntil, the expiry that a
// claimed message gets when its delivery begins.
func (s *trackedQueue) noteRenewal(leases []queue.Lease, until time.Time, err error) {
	var skipped []queue.Lease

	// The callback collects the skipped leases and removes them all from the error, so only another kind of error
	// remains.
	otherErr := filterLostLeases(err, func(l queue.Lease) bool {
		skipped = append(skipped, l)
		return false
	})
	if otherErr != nil { // the renewal has failed as a whole
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.untrackedLeaseUntil = until
	for _, l := range leases {
		if c := s.claims[l]; c != nil && !slices.Contains(skipped, l) {
			c.setLeaseUntil(until)
		}
	}
}

// signalNotRenewed signals the NotRenewed channel of each lease that err lists as lost. A handler in leased mode
// holds no lock on its row, so this is how its stage learns that the lease may be gone. The send never blocks, and
// does nothing if the channel is nil because no such handler has asked for it.
//
// [trackedQueue.Renew] calls it with the error of each renewal.
func (s *trackedQueue) signalNotRenewed(err error) {
	var lost *queue.LostLeasesError
	if !errors.As(err, &lost) {
		return
	}

	for _, l := range lost.Leases {
		if c := s.claimFor(l); c != nil {
			c.mu.Lock()
			select {
			case c.notRenewed <- struct{}{}:
			default:
			}
			c.mu.Unlock()
		}
	}
}

// NotRenewed implements [delivery.LeaseStarter]. The channel receives a value whenever a renewal reports the lease
// as lost.
func (c *heldLease) NotRenewed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.notRenewed == nil {
		c.notRenewed = make(chan struct{}, 1)
	}
	return c.notRenewed
}

// setLeaseUntil records that the lease lasts at least until the given time.
func (c *heldLease) setLeaseUntil(until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaseUntil = until
}

// mayHaveExpired reports whether another subscriber can have claimed the row.
func (c *heldLease) mayHaveExpired() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !time.Now().Before(c.leaseUntil)
}

// isStoringFailure reports whether the delivery has failed within its lease, so that Postpone or Bury may be storing
// the failure. They lock the row and end the lease first, and call [rowclaim.Claim.NoteFailureStored] only afterward. A
// renewal in between skips the row, although no other subscriber has claimed it.
func (c *heldLease) isStoringFailure() bool {
	outcome, _ := c.state.Outcome()
	return outcome == delivery.Failed && !c.mayHaveExpired()
}

// mayHaveLockedSince reports whether the delivery's start or completion may have locked the row since t. It returns
// false if the lease may have expired, because such a write can also be waiting for another transaction's lock.
func (c *heldLease) mayHaveLockedSince(t time.Time) bool {
	return c.WasWritingSince(t) && !c.mayHaveExpired()
}

// ignoreObsoleteLeases returns err, an error of the queue, without the lost leases whose messages need no lease
// anymore; see [heldLease.lookUpObsolete]. It returns nil if no lost lease remains.
//
// Like the queue's writes, its queries continue during a graceful shutdown, until the engine's shutdown deadline.
func (s *trackedQueue) ignoreObsoleteLeases(ctx context.Context, err error) error {
	if !reportsLostLeases(err) {
		return err
	}

	ctx, cancel := storage.ForResults(uow.Detach(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	return filterLostLeases(err, func(l queue.Lease) bool {
		c := s.claimFor(l)
		return c == nil || !c.lookUpObsolete(ctx)
	})
}

// lookUpObsolete reports whether the message needs no lease anymore, because one of these happened
// before the lease expired:
//   - The message was canceled.
//   - The message is a retry, and was processed. Any process may then delete its row before the ack;
//     see [ordering.Keeper.Behind].
//
// It queries the store only while the lease cannot have expired. After that, another subscriber may have claimed the
// message, so the loss must be reported. A positive result is remembered, and still holds after the expiry.
func (c *heldLease) lookUpObsolete(ctx context.Context) bool {
	if !c.obsolete.Load() && !c.mayHaveExpired() {
		// After an error, the lease is reported as lost.
		found, _ := c.find(ctx)
		c.obsolete.Store(slices.ContainsFunc(found, func(f inbox.Finding) bool {
			return f.State == inbox.StateCanceled || (f.State == inbox.StateHandled && c.InRetryQueue)
		}))
	}
	return c.obsolete.Load()
}
