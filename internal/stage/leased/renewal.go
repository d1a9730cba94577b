package leased

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file renews and releases the lease of a [leasedRun], which is one run of a leased handler.
//
// A lease reserves a message for one delivery, and its token proves the ownership to the store. An accepted message
// (one stored with Accept) already has the lease of the inbox subscriber that delivers it. That lease is called a
// claim. The subscriber renews and releases it, so this file only checks it.

// startRenewing extends the lease every quarter of its duration, until stop is called or ctx is canceled.
// If the lease is lost, it calls cancelHandler. It also sets h.lostInOutage then, from which reportLostLease learns
// whether to add failure.ErrRenewalOutage to the run's error.
func (h *leasedRun) startRenewing(ctx context.Context, cancelHandler context.CancelCauseFunc) (stop func()) {
	// [delivery.Effects] observes the database calls that use ctx, and must not count a renewal as the handler's work.
	ctx = txmark.Unobserved(ctx)

	// The inbox subscriber renews the lease of an accepted message.
	if claim, ok := h.key.Claim.(delivery.LeaseStarter); ok {
		return h.watchClaim(ctx, claim, cancelHandler)
	}
	if h.key.Claim != nil {
		// This claim offers no way to check it, so the final transaction detects a loss.
		return func() {}
	}

	// stop cancels only the loop. The renewals use ctx, because interrupting a statement would close its connection.
	renewing, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		renewedAt := time.Now() // start of the last successful renewal, on the monotonic clock
		ticker := time.NewTicker(max(h.leaseDuration/4, time.Millisecond))
		defer ticker.Stop()

		for renewing.Err() == nil {
			select {
			case <-renewing.Done():
				return
			case <-ticker.C:
			}

			at := time.Now()
			err := h.renewOnce(ctx)
			if err == nil {
				renewedAt = at
				continue
			}

			// Unless the store reports the loss, a failed renewal is repeated until the lease expires.
			// It is repeated after that too if the database is only busy.
			if !errors.Is(err, inbox.ErrLeaseLost) {
				hasExpired := time.Since(renewedAt) >= h.leaseDuration
				if !hasExpired || h.isDatabaseOnlyBusy(renewing, err) {
					continue
				}
			}

			// If stop was called, there is no handler to cancel. Completing or releasing the lease checks its token.
			if renewing.Err() == nil {
				h.lostInOutage.Store(h.work.Class(err) == dialect.Infrastructure)
				cancelHandler(inbox.ErrLeaseLost)
			}
			return
		}
	})

	return func() {
		cancel()
		renewer.Wait()
	}
}

// watchClaim is startRenewing for a lease that the inbox subscriber renews. It calls cancelHandler only if the store
// confirms the loss.
func (h *leasedRun) watchClaim(
	ctx context.Context,
	claim delivery.LeaseStarter,
	cancelHandler context.CancelCauseFunc,
) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	notRenewed := claim.NotRenewed()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-notRenewed:
			}

			// The subscriber's renewal has skipped the row, which may only have been locked, so ask the store. If that
			// query fails, the next skipped renewal causes another one.
			if delivery.IsClaimLost(ctx, h.key.Claim, h.leaseDuration) && ctx.Err() == nil {
				cancelHandler(inbox.ErrLeaseLost)
				return
			}
		}
	})

	return func() {
		cancel()
		watcher.Wait()
	}
}

// renewOnce renews the lease once, in a separate transaction. Its timeout is the interval between renewals, so that a
// slow renewal does not delay the next. If the pool is full, ForLease lets it use a connection outside the pool.
func (h *leasedRun) renewOnce(ctx context.Context) error {
	const minTimeout = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(connpool.ForLease(ctx, h.leaseDuration), max(h.leaseDuration/4, minTimeout))
	defer cancel()

	return h.work.Do(ctx, func(ctx context.Context) error {
		return h.leases.RenewLease(ctx, h.key, h.lease, h.leaseDuration)
	})
}

// isDatabaseOnlyBusy reports whether err, the error of a renewal or release, only means a long wait or a conflict in a
// reachable database. It pings the database to find out.
//
// startRenewing lets the handler continue in that case. The handler's own work may be what keeps the database busy, so
// canceling it would only lead to another run that ends in the same way. The lease token stays valid after the lease
// has expired, until another delivery takes over.
func (h *leasedRun) isDatabaseOnlyBusy(ctx context.Context, err error) bool {
	onlyWaited := errors.Is(err, context.DeadlineExceeded) || h.work.Class(err) == dialect.Retryable
	return onlyWaited && h.tx.RespondsOutsidePool(ctx)
}

// releaseRetryDelay is the delay before another try to release a lease.
const releaseRetryDelay = 100 * time.Millisecond

// release releases the lease after a failed run, and reports whether the store shows that the lease was already lost.
//
// If the lease remained, the next run would find the message in flight, as if another delivery had it. That error
// counts no attempt, and would replace the handler's failure. release therefore retries while the database is only
// busy, until the lease expires.
func (h *leasedRun) release(ctx context.Context) (lost bool) {
	// The inbox subscriber releases a claim itself, after the nack. ReleaseLease writes nothing for a claim, and only
	// notes in memory that this run has stored no result.
	if h.key.Claim != nil {
		_ = h.leases.ReleaseLease(ctx, h.key, h.lease)
		return false
	}

	// If a try finds the lease and commits, but its response is lost, the retry gets
	// ErrLeaseLost. That error then does not mean that another delivery has taken over.
	foundLease := false
	try := func() error {
		// The run may have failed because ctx was canceled, and the lease must be released nevertheless.
		detached := context.WithoutCancel(uow.Detach(ctx))
		ctx, cancel := context.WithTimeout(connpool.ForLease(detached, h.leaseDuration), delivery.LeaseQueryTimeout)
		defer cancel()

		return h.work.Do(ctx, func(ctx context.Context) error {
			if err := h.leases.ReleaseLease(ctx, h.key, h.lease); err != nil {
				return err
			}
			foundLease = true
			return nil
		}, uow.Retry(h.cfg.UnitOfWork.Retries))
	}

	expiry := time.Now().Add(h.leaseDuration)
	err := try()
	for h.shouldRetryRelease(ctx, err) && time.Now().Before(expiry) {
		if !timeutil.Sleep(context.WithoutCancel(ctx), releaseRetryDelay, h.cfg.UnitOfWork.Closing) {
			break
		}
		err = try()
	}

	if err != nil && !errors.Is(err, inbox.ErrLeaseLost) {
		logLeaseNotReleased.LogRepeating(h.cfg.Inbox.Logger, err, inboxkey.LogFields(h.key))
	}

	return !foundLease && errors.Is(err, inbox.ErrLeaseLost)
}

// shouldRetryRelease reports whether a release has only found the database busy, and the delivery can still wait. It
// can ping the database.
//
// A canceled delivery stops waiting, unless the cause is its ack deadline. Without a [delivery.Delivery], the cause is
// unknown, so any cancellation of ctx ends the wait.
func (h *leasedRun) shouldRetryRelease(ctx context.Context, err error) bool {
	d := delivery.FromContext(ctx)
	if d == nil && ctx.Err() != nil {
		return false
	}
	if d.Interrupted() && !d.MissedAckDeadline() { // for example by a shutdown
		return false
	}

	return h.isDatabaseOnlyBusy(context.WithoutCancel(ctx), err)
}
