package queue

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file contains the engine's claim loop: when it claims, and how many rows. The loop runs ahead of the
// workers, so that they do not wait for the database. It is limited by the number and size of the rows that are leased
// and whose results are not yet written.

// claimLoop claims rows and queues them for the workers until ctx is canceled.
func (r *run) claimLoop(ctx context.Context) {
	cfg := &r.cfg
	maxRows := cfg.Batch // lowered after a claim that has reached BatchBytes

	idleClaims := 0 // waits since a claim last found rows; the more there are, the later the next poll

	// The first quickPollCount polls normally follow each other at short intervals. They are skipped at startup if the
	// watcher polls, because its poll wakes this loop.
	if cfg.WatcherPolls {
		idleClaims = quickPollCount
	}

	// A claim is speculative if no commit or notification has announced rows. The store may then
	// check for rows with a cheap read before it opens a transaction.
	speculative := false

	var failures failureStreak
	var timeout timeutil.Timeout
	for ctx.Err() == nil {
		limit, perKey, wait := r.planNextClaim()
		if limit == 0 {
			timeutil.Sleep(ctx, wait, r.roomFreed, r.claimNow)
			continue
		}
		limit = min(limit, maxRows)

		claimCtx, endClaim := timeout.Start(ctx)

		// r.rowsUnblocked is signaled when a written result has unblocked an ordering key, and ends the wait in
		// awaitRows. The claim below sees all results written so far, so an older signal would only cause a needless
		// second claim.
		r.rowsUnblocked.clear()
		rows, err := r.claim(claimCtx, limit, perKey, speculative)
		endClaim()
		speculative = false
		if err != nil {
			if ctx.Err() == nil {
				backoff := failures.nextBackoff(cfg.MaxBackoff)
				failures.recordFailure(r.cfg.Telemetry, logClaimFailed, err, backoff)
				r.recordClaimFailure(failures, err)
				timeutil.Sleep(ctx, backoff)
			}
			continue
		}
		failures.recordSuccess(r.cfg.Telemetry, logClaimRecovered)
		r.claimErr.Store(nil)

		reachedLimit := len(rows) == limit
		maxRows = cfg.Batch
		if total, _ := totalAndLargestBytes(slices.Values(rows)); total >= cfg.BatchBytes {
			// The claim reached its byte limit, so ask for fewer rows next time. Requesting rows that do not fit is
			// costly: the database locks each of them, and MySQL also reads its payload to measure it. Twice the
			// number that did fit leaves room for smaller messages.
			reachedLimit = true
			maxRows = 2 * len(rows)
		}

		if len(rows) > 0 {
			idleClaims = 0
			r.keysInLastClaim = countOrderingKeys(rows)

			// Most claims resume where the last one stopped, and can miss a backdated row. A notification therefore
			// starts r.recheckTimer, which causes one extra claim when the next search of all rows is due. A busy
			// queue can have a longer interval between those searches, so postpone that claim; see [recheckAfter].
			if wasPending := r.recheckTimer.Stop(); wasPending {
				r.recheckTimer.Reset(recheckAfter)
			}
		}

		workersBusy := r.enqueue(ctx, rows)
		if len(rows) > 0 {
			// The standby decides which replicas claim after a notification. Tell it that this one has found rows, and
			// whether they must wait for a worker.
			r.standby.Claimed(workersBusy)
		}

		// The gate of a throttled consumer times the claims, to apply its rate and concurrency limits.
		if r.cfg.Gate != nil {
			r.awaitGate(ctx)
			continue
		}

		if reachedLimit { // more rows may be due
			continue
		}

		// Wait until new rows are committed, a row that blocked its ordering key is finished, or the
		// next poll is due.
		announced := r.awaitRows(ctx, r.pollInterval(idleClaims))
		speculative = !announced
		idleClaims++
	}
}

// claim leases up to limit rows, and at most perKey of one ordering key. It tracks and returns those that can be
// delivered, and buffers a release for the others. speculative is true if nothing has announced rows, which lets the
// store check for rows with a cheap read first.
func (e *Engine) claim(ctx context.Context, limit, perKey int, speculative bool) ([]*Row, error) {
	// Read the local clock before the database reads its clock, so that the local estimate of the
	// lease's expiry is never late.
	start := time.Now()

	claimed, err := e.cfg.Source.Claim(ctx, ClaimRequest{
		Owner:    e.cfg.Owner,
		Limit:    limit,
		Lease:    e.cfg.Lease,
		PerKey:   min(perKey, limit),
		MaxBytes: e.cfg.BatchBytes,
		Options:  storage.ClaimOptions{Speculative: speculative, Gate: e.cfg.Gate},
	})
	if err != nil {
		return nil, err
	}
	e.cfg.Telemetry.recordClaim(ctx, start)

	e.mu.Lock()
	defer e.mu.Unlock()

	if len(e.leased) == 0 { // no older lease is waiting for a renewal
		e.renewedAt = start
	}

	// blocked holds the ordering keys of the rows that this loop releases. The later rows of those keys must be
	// released too. The empty key is never blocked, because rows without a key are independent.
	blocked := map[string]bool{}

	rows := claimed[:0]
	for _, row := range claimed {
		key := row.Envelope.OrderingKey
		earlier := e.leased[row.Lease.Seq]

		switch {
		case earlier != nil && earlier.isDelivering():
			e.postponeReclaimedRow(row.Lease, earlier.deliveringSince)
			blocked[key] = key != ""
		case blocked[key]:
			e.buffer(Release{Lease: row.Lease, Options: storage.ReleaseOptions{UndoAttempt: e.cfg.UndoUnusedAttempts}})
		default:
			e.track(row, start)
			rows = append(rows, row)
		}
	}

	return rows, nil
}

// track adds a row to e.leased. Its claim began at claimStart, on the local clock. The caller must hold e.mu.
func (e *Engine) track(row *Row, claimStart time.Time) {
	// Until and DueAt come from the database's clock, which may differ from the local one. Their difference gives the
	// row's age, from which dueAt is calculated on the local clock.
	claimedAt := row.Until.Add(-e.cfg.Lease)
	age := claimedAt.Sub(row.Envelope.DueAt)

	row.dueAt = claimStart.Add(-age)
	row.leaseUntil = claimStart.Add(e.cfg.Lease)
	row.completedAtClaim = e.completed
	e.leased[row.Lease.Seq] = row
}

// postponeReclaimedRow buffers a delayed release of a row whose delivery is still running from an earlier claim.
// The lease of that claim has expired, because the destination is stuck or a renewal failed. Delivering the row again
// after each expiry could eventually block every worker. The caller must hold e.mu.
func (e *Engine) postponeReclaimedRow(newLease Lease, deliveringSince time.Time) {
	// The delay is as long as the delivery has run so far, between WriteAllowance and a quarter of the lease. It must
	// start short, because a row can also be reclaimed just before its delivery returns.
	delay := min(max(time.Since(deliveringSince), WriteAllowance), e.cfg.Lease/4)

	// Nothing else announces the row when its delay ends. Claim again then, allowing time for the release to be
	// written.
	time.AfterFunc(delay+2*WriteAllowance, e.claimNow.signal)
	e.buffer(Release{Lease: newLease, Delay: delay})
}

// awaitGate waits until the next claim is due. The gate sets an earliest and a latest time, between
// which a new message or a finished delivery ends the wait.
func (r *run) awaitGate(ctx context.Context) {
	pace := r.cfg.Gate.Pace()

	// With OnFinish, a finished delivery allows a claim even before the earliest time. r.rowsUnblocked is signaled when
	// the result of a delivery has been written.
	var deliveryFinished wakeSignal // if nil, it never ends the sleep
	if pace.OnFinish {
		deliveryFinished = r.rowsUnblocked
	}
	if elapsed := timeutil.Sleep(ctx, time.Until(pace.Earliest), deliveryFinished); !elapsed {
		return
	}

	// Without a latest time, wait as long as an idle engine does: one whose last quickPollCount claims found no rows.
	wait := r.pollInterval(quickPollCount)
	if !pace.Latest.IsZero() {
		wait = time.Until(pace.Latest)
	}
	r.awaitRows(ctx, wait)
}

// planNextClaim returns the row limits for the next claim. A limit of 0 means that the caller must not claim
// yet, and should ask again after wait or when leased rows have been finished.
//
// limit is the total number of rows, and perKey the number for one ordering key.
func (r *run) planNextClaim() (limit, perKey int, wait time.Duration) {
	cfg := &r.cfg
	probes, wait := cfg.Supervisor.LimitClaim()
	if wait > 0 {
		return 0, 0, wait
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	// A few rows, one per ordering key, test whether the destination has recovered.
	if probes > 0 {
		if r.queuedEntries > 0 { // earlier rows are still waiting for a worker
			return 0, 0, cfg.Poll
		}

		const onePerKey = 1
		return min(probes, cfg.Batch), onePerKey, 0
	}

	room := cfg.Refill.MaxLeased
	for range r.limitedRows {
		room--
	}
	room = min(room, cfg.Batch)
	if room < cfg.Refill.MinClaimRows || r.atByteLimit() {
		return 0, 0, cfg.Poll
	}

	// With few ordering keys, give each key a larger share of the claim. Otherwise a key would
	// spend more time waiting for claims than publishing.
	sharePerKey := cfg.Batch / max(1, r.keysInLastClaim)
	return room, max(cfg.PerKey, sharePerKey), 0
}

// atByteLimit reports whether the rows that this engine has leased add up to BatchBytes, in
// which case it must not claim more. The largest row is not counted, so that one slow, oversized
// message does not stop all others. The caller must hold r.mu.
func (r *run) atByteLimit() bool {
	total, largest := totalAndLargestBytes(r.limitedRows)
	return total-largest >= r.cfg.BatchBytes
}

func totalAndLargestBytes(rows iter.Seq[*Row]) (total, largest int64) {
	for row := range rows {
		total += row.Bytes
		largest = max(largest, row.Bytes)
	}
	return total, largest
}

// countOrderingKeys returns the number of distinct ordering keys in rows, or len(rows) if any row has
// no ordering key.
//
// [run.planNextClaim] divides Batch by the result to give each key its share of the next claim. Rows without a
// key can fill a claim by themselves, so the keys then need no larger share.
func countOrderingKeys(rows []*Row) int {
	keys := map[string]bool{}
	for _, row := range rows {
		key := row.Envelope.OrderingKey
		if key == "" {
			return len(rows)
		}
		keys[key] = true
	}

	return len(keys)
}
