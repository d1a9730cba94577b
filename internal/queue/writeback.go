package queue

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file writes results to the table. The workers only buffer them in the engine. A row
// stays leased, and blocks its ordering key, until its result is written.

// writeLinger is how long the engine waits for more results, so that it can record several
// in one database transaction. This saves commits, which dominate the cost of a small write.
const writeLinger = 20 * time.Millisecond

// WriteAllowance is the time after which a result is assumed to be in the table. It includes [writeLinger].
const WriteAllowance = 50 * time.Millisecond

// writeOutcomes records results in the table until ctx is canceled. It collects results for up to
// [writeLinger] and writes them together; see [run.shouldLinger]. It logs a failed write, and retries it
// with backoff.
func (r *run) writeOutcomes(ctx context.Context) {
	var failures failureStreak
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.outcomesAdded:
		}

		lingerEnd := time.Now().Add(writeLinger)
		for ctx.Err() == nil && r.shouldLinger() {
			left := time.Until(lingerEnd)
			if left <= 0 {
				break
			}
			timeutil.Sleep(ctx, left, r.outcomesAdded, r.workersIdle) // either signal can change shouldLinger
		}

		for r.hasUnwritten() && ctx.Err() == nil {
			if err := r.flush(ctx); err != nil {
				backoff := failures.nextBackoff(r.cfg.MaxBackoff)
				failures.recordFailure(r.cfg.Telemetry, logOutcomeWriteFailed, err, backoff)
				timeutil.Sleep(ctx, backoff)
				continue
			}
			failures.recordSuccess(r.cfg.Telemetry, logOutcomeWriteRecovered)
		}
	}
}

// shouldLinger reports whether to wait for more results before writing them to the table.
func (r *run) shouldLinger() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	enoughResults := len(r.unwritten.completions) >= r.cfg.Refill.MinWriteRows
	if r.stopping || enoughResults {
		return false
	}

	if r.activeEntries > 0 || r.awaitedRows > 0 { // rows are being delivered, so more results will follow
		return true
	}

	// If each write costs a commit, results also wait while they delay no other message.
	return r.cfg.CostlyWrites && r.writeCanWait()
}

// writeCanWait reports whether postponing the write of the buffered results holds up no other message. The caller
// must hold r.mu. There are three conditions:
//
//   - All leased rows are completed. A rejected or released row cannot be retried until the write.
//   - No leased row has an ordering key. The key would stay blocked in every process until the write.
//   - The leased rows are below the byte limit. Otherwise the next claim would wait for the write.
func (r *run) writeCanWait() bool {
	completed := len(r.unwritten.completions)
	allCompleted := len(r.leased) == completed && r.unwritten.count() == completed
	if len(r.leased) == 0 || !allCompleted {
		return false
	}

	for _, row := range r.leased {
		if row.Envelope.OrderingKey != "" {
			return false
		}
	}

	return !r.atByteLimit()
}

// outcomeBuffer buffers the row updates that the engine has not written to the table yet: rows to
// complete, rejections to count, and leases to release.
type outcomeBuffer struct {
	completions []Lease
	rejections  []storage.Rejection
	releases    []Release

	// uncountedReleases holds releases that also undo the attempt that the claim has counted. They are for rows that
	// were not passed to the destination, for example because of a pause.
	uncountedReleases []Release
}

// count returns the number of buffered row updates of all kinds.
func (o *outcomeBuffer) count() int {
	return len(o.completions) + len(o.rejections) + len(o.releases) + len(o.uncountedReleases)
}

// flush writes the buffered completions, rejections and lease releases to the table. Those that
// cannot be written stay buffered for the next call. The writes continue even if ctx is canceled;
// see [storage.ForResults].
//
// The kinds are written separately. This cannot reorder the messages of an ordering key,
// because a row that is still leased blocks the later rows of its key.
func (e *Engine) flush(ctx context.Context) error {
	// A lease renewal also needs writeTurn. If these writes held it while they waited for a full connection pool,
	// the leases could expire. ForLease limits the wait, after which a write uses a connection outside the pool.
	ctx = connpool.ForLease(ctx, e.cfg.Lease)

	e.writeTurn <- struct{}{}
	defer func() { <-e.writeTurn }()

	e.mu.Lock()
	outcomes := e.unwritten
	e.unwritten = outcomeBuffer{}
	e.mu.Unlock()

	ctx, cancel := e.untilWriteDeadline(ctx)
	defer cancel()

	completeErr := e.writeCompletions(ctx, outcomes.completions)
	rejectErr := e.writeRejections(ctx, outcomes.rejections)
	releaseErr := e.writeReleases(ctx, outcomes.releases, &e.unwritten.releases)
	uncountedErr := e.writeReleases(ctx, outcomes.uncountedReleases, &e.unwritten.uncountedReleases)

	return errors.Join(completeErr, rejectErr, releaseErr, uncountedErr)
}

// untilWriteDeadline returns the context for writes to the queue. The stores ignore an ordinary cancellation of such a
// write, so this context is canceled only at the shutdown deadline, with the cause that they obey. An unresponsive
// database then cannot block the shutdown.
func (e *Engine) untilWriteDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if e.writeDeadline == nil {
		return ctx, func() {}
	}

	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopFollowing := context.AfterFunc(e.writeDeadline, func() { cancel(storage.ErrShutdownDeadline) })

	return ctx, func() {
		stopFollowing()
		cancel(nil)
	}
}

// writeCompletions completes rows, and stops tracking them. If the write fails, it buffers them again.
func (e *Engine) writeCompletions(ctx context.Context, leases []Lease) error {
	if len(leases) == 0 {
		return nil
	}

	err := e.cfg.Source.Complete(ctx, leases)
	lost, failure := splitLeaseLost(err)
	if failure != nil {
		e.mu.Lock()
		e.unwritten.completions = append(leases, e.unwritten.completions...)
		e.mu.Unlock()
		return failure
	}

	e.untrackWritten("complete", leases, lost)
	return nil
}

// writeRejections counts a rejection for each row, and stops tracking the rows. If the write fails, it buffers the
// rejections again.
func (e *Engine) writeRejections(ctx context.Context, rejections []storage.Rejection) error {
	if len(rejections) == 0 {
		return nil
	}

	leases := make([]Lease, len(rejections))
	for i, r := range rejections {
		leases[i] = r.Lease
		rejections[i].Rewind = e.rewindFor(r.Lease)
	}

	err := e.cfg.Source.Reject(ctx, rejections)
	lost, failure := splitLeaseLost(err)
	if failure != nil {
		e.mu.Lock()
		e.unwritten.rejections = append(rejections, e.unwritten.rejections...)
		e.mu.Unlock()
		return failure
	}

	e.untrackWritten("reject", leases, lost)
	return nil
}

// writeReleases ends leases without a result, and stops tracking their rows. If the write fails, it puts the releases
// back at the front of *buffer, for the next flush. buffer points to the list in e.unwritten from which they came:
// releases or uncountedReleases.
func (e *Engine) writeReleases(ctx context.Context, releases []Release, buffer *[]Release) error {
	if len(releases) == 0 {
		return nil
	}

	leases := make([]Lease, len(releases))
	for i, r := range releases {
		leases[i] = r.Lease
		releases[i].Options.Rewind = e.rewindFor(r.Lease)
	}

	err := e.cfg.Source.Release(ctx, releases)
	lost, failure := splitLeaseLost(err)
	if failure != nil {
		e.mu.Lock()
		*buffer = append(releases, *buffer...)
		e.mu.Unlock()
		return failure
	}

	e.untrackWritten("release", leases, lost)
	return nil
}

// splitLeaseLost separates the two kinds of error of a lease operation. After lost leases, the other
// rows were updated, so the operation must not be repeated. Any other error is a failure.
func splitLeaseLost(err error) (*LostLeasesError, error) {
	var lost *LostLeasesError
	if err != nil && !errors.As(err, &lost) {
		return nil, err
	}
	return lost, nil
}

// rewindFor returns how far the store must rewind to find the leased row again, because a claim resumes where the last
// one stopped. If the row is no longer tracked, the next claim searches all rows.
func (e *Engine) rewindFor(l Lease) storage.Rewind {
	e.mu.Lock()
	defer e.mu.Unlock()

	rewind := storage.Rewind{Filter: e.cfg.Topics}
	if row := e.leased[l.Seq]; row != nil {
		rewind.Due = max(0, row.Envelope.DueAt.UnixMicro()) // a zero DueAt has a negative UnixMicro
		rewind.Seq = l.Seq
	}

	return rewind
}

// untrackWritten stops tracking rows after their result was written to the table or their lease was lost.
// It then wakes the claim loop, which may be waiting for room or for an ordering key.
//
// It logs and counts the leases in lost, which may be nil. op names the write in that log line.
func (e *Engine) untrackWritten(op string, leases []Lease, lost *LostLeasesError) {
	if e.cfg.Peers != nil {
		e.cfg.Peers.LeasesEnded(leases)
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	if lost != nil {
		for _, l := range lost.Leases {
			if row := e.leased[l.Seq]; row != nil {
				e.cfg.Telemetry.Count(e.cfg.Telemetry.Metrics.LeaseLost, row)
			}
		}
		e.cfg.Telemetry.logError(logLeasesLost, lost, watermill.LogFields{"operation": op, "rows": len(lost.Leases)})
	}

	unblocked := false
	for _, l := range leases {
		// Skip a row that is no longer tracked under this lease, for example because it was claimed again.
		row := e.leasedUnder(l)
		if row == nil {
			continue
		}
		delete(e.leased, l.Seq)

		// Until now, the row blocked its ordering key. With a gate, it counted toward a throttled consumer's limit.
		if row.Envelope.OrderingKey != "" || e.cfg.Gate != nil {
			unblocked = true
		}
		if row.withdrawn { // the reason for the withdrawal may have ended before the release was written
			e.claimNow.signal()
		}
	}

	if unblocked {
		e.rowsUnblocked.signal()
	}

	e.roomFreed.signal()
}

// hasUnwritten reports whether any outcomes are buffered.
func (e *Engine) hasUnwritten() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.unwritten.count() > 0
}
