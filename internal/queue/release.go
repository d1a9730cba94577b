package queue

import "time"

// This file gives leased rows back without counting a failure, so that they can be claimed again. The releases are only
// buffered here; [Engine.flush] writes them later.

// noDelay releases a row without changing its due time, so that it keeps its place in the claim order.
const noDelay time.Duration = 0

// releaseRemaining releases the rows that are held or still queued. It is called when Run or RunOnce has stopped
// delivering, before the last results are written.
func (e *Engine) releaseRemaining() {
	e.cfg.Supervisor.AbandonHeld()

	e.mu.Lock()
	defer e.mu.Unlock()

	for _, row := range e.leased {
		if row.isQueued() {
			e.release(row, Release{})
		}
	}
}

// releaseQueued releases those of rows that are still queued. It skips rows that are being delivered or already have a
// result.
func (e *Engine) releaseQueued(rows []*Row) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.releaseQueuedLocked(rows)
}

// releaseQueuedLocked implements [Engine.releaseQueued]. The caller must hold e.mu, as for all methods below.
func (e *Engine) releaseQueuedLocked(rows []*Row) {
	for _, row := range rows {
		if row.isQueued() {
			e.release(row, Release{})
		}
	}
}

// giveBack releases a row whose delivery has begun, and the rest of its lane. Only that row gets the delay.
func (e *Engine) giveBack(row *Row, delay time.Duration, reason string) {
	e.release(row, Release{Delay: delay, Reason: reason})
	e.releaseRestOfLane(row)
}

// releaseRestOfLane releases the rows that were waiting behind a row that was not completed.
func (e *Engine) releaseRestOfLane(row *Row) {
	for _, later := range row.lane[1:] {
		if !later.withdrawn {
			e.release(later, Release{})
		}
	}
}

// release buffers r for the row. It fills in the lease and the options.
func (e *Engine) release(row *Row, r Release) {
	row.doNotDeliver = true

	unusedFirstAttempt := row.Attempt == 1 && !row.wasTried()
	r.Options.UndoAttempt = unusedFirstAttempt && e.cfg.UndoUnusedAttempts
	r.Lease = row.Lease
	e.buffer(r)
}

// buffer adds a release to the unwritten outcomes, and wakes the goroutine that writes them.
func (e *Engine) buffer(r Release) {
	if r.Options.UndoAttempt {
		e.unwritten.uncountedReleases = append(e.unwritten.uncountedReleases, r)
	} else {
		e.unwritten.releases = append(e.unwritten.releases, r)
	}
	e.outcomesAdded.signal()
}
