package queue

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file renews the engine's leases, so that no other engine claims a row that is queued,
// being delivered, or waiting for its result to be written.

// renewLeases renews the engine's leases every Lease/4 until ctx is canceled. After a failed renewal, it retries
// after Lease/8, so that several more attempts fit in before the leases expire. It also has the held rows decided, once
// one of them has waited for Timeout.
func (r *run) renewLeases(ctx context.Context) {
	cfg := &r.cfg
	wait := cfg.Lease / 4
	var failures failureStreak
	for {
		timeutil.Sleep(ctx, wait)
		if ctx.Err() != nil {
			return
		}

		// This loop would renew the lease of a held row indefinitely while another row's delivery is stuck.
		if r.hasOverdueHold() {
			cfg.Supervisor.DecideHeld()
		}

		if err := r.renew(ctx); err != nil {
			wait = cfg.Lease / 8 // an exponential backoff could outlast the leases
			failures.recordFailure(r.cfg.Telemetry, logLeaseRenewalFailed, err, wait)
		} else {
			failures.recordSuccess(r.cfg.Telemetry, logLeaseRenewalRecovered)
			wait = cfg.Lease / 4
		}
	}
}

// renew extends the leases of this engine's rows, including those whose result is not written yet.
//
// It skips a row whose delivery has exceeded Timeout, because that call may never return. The row's lease
// then expires, so another engine can deliver it. renew also releases the rows that wait behind that row for the
// same worker; the next flush writes that release.
//
// If any lease was lost, renew stops tracking the lost rows that are still queued, and returns a [*LostLeasesError].
func (e *Engine) renew(ctx context.Context) error {
	ctx = connpool.ForLease(ctx, e.cfg.Lease) // a full connection pool must not let the leases expire

	// A renewal and a write of results lock the same rows in different orders, and could deadlock if they overlapped.
	e.writeTurn <- struct{}{}
	defer func() { <-e.writeTurn }()

	// Read the local clock before the database reads its clock, so that the local estimate of the
	// new expiry is never late.
	start := time.Now()

	e.mu.Lock()
	var leases []Lease
	for _, row := range e.leased {
		timedOut := row.isInCall() && start.Sub(row.deliveringSince) >= e.cfg.Timeout
		if timedOut {
			e.releaseQueuedLocked(row.lane[1:])
			continue
		}
		leases = append(leases, row.Lease)
	}
	e.mu.Unlock()

	ctx, cancel := e.untilWriteDeadline(ctx)
	defer cancel()

	err := e.cfg.Source.Renew(ctx, leases, e.cfg.Lease)

	// Lost leases are not a failure of the whole call: the other leases were renewed.
	lost, failure := splitLeaseLost(err)
	if failure != nil {
		return failure
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	// renewIfDue counts from renewedAt. Lost rows get the new leaseUntil too, but those that are queued are dropped
	// below.
	e.renewedAt = start
	for _, l := range leases {
		if row := e.leasedUnder(l); row != nil {
			row.leaseUntil = start.Add(e.cfg.Lease)
		}
	}

	if lost == nil {
		return nil
	}

	// Another engine may have taken over these rows, so drop those that are still waiting for a worker. A row that
	// is being delivered or has a result stays tracked until the write of that result finds the lease lost.
	for _, l := range lost.Leases {
		if row := e.leasedUnder(l); row != nil && row.isQueued() {
			row.doNotDeliver = true // a worker still has the row in its lane, and now skips it
			delete(e.leased, l.Seq)
		}
	}

	return err
}

// renewIfDue writes the buffered results and renews the leases, if Lease/4 has passed
// since the last claim or renewal. RunOnce has no background goroutines, so it calls renewIfDue
// between messages.
func (e *Engine) renewIfDue(ctx context.Context) error {
	e.mu.Lock()
	due := time.Since(e.renewedAt) >= e.cfg.Lease/4
	e.mu.Unlock()
	if !due {
		return nil
	}

	flushErr := e.flush(ctx)
	renewErr := e.renew(ctx)
	return errors.Join(flushErr, renewErr)
}
