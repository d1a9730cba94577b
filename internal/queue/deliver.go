package queue

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file passes leased rows to the destination, and turns each result into an update of the table. The updates are
// only buffered here; [Engine.flush] writes them later.

// deliverFirst delivers lane[0], and returns [Complete] if the caller can continue with the next row. After [Await],
// the caller must wait for the row. Otherwise the rest of the lane has been released or is held. ctx is canceled only
// when the graceful shutdown times out.
func (e *Engine) deliverFirst(ctx context.Context, lane []*Row) Result {
	if !e.beginDelivery(lane) {
		return Released()
	}

	// No retry can repair metadata that cannot be decoded. A dead row does not block its key, so the lane continues.
	row := lane[0]
	if row.Fault != nil {
		e.rejectUndecodable(row)
		return Completed()
	}

	returned := false
	defer func() {
		if !returned { // record a panic or runtime.Goexit without recovering from it
			e.rejectAfterPanic(row)
		}
	}()

	result := e.cfg.Destination.Deliver(ctx, row)
	returned = true

	e.recordResult(row, result)
	return result
}

// deliverGroup delivers rows of one topic with a single call. ctx is canceled only when the graceful shutdown times out.
func (r *run) deliverGroup(ctx context.Context, group []*Row) {
	r.beginEntry()
	defer r.endEntry()

	if r.mustStop() {
		r.releaseQueued(group)
		return
	}

	// The rows of a group have no ordering key, so each is a lane of one row.
	begun := make([]*Row, 0, len(group))
	for i, row := range group {
		if r.beginDelivery(group[i : i+1]) {
			begun = append(begun, row)
		}
	}
	if len(begun) == 0 {
		return
	}

	for i, result := range r.cfg.Grouper.DeliverGroup(ctx, begun) {
		r.recordResult(begun[i], result)
	}
}

// beginDelivery marks lane[0] as being delivered. It releases the lane instead, and returns false, if the row already
// has an outcome, if the supervisor does not admit it, or if its lease may have expired.
func (e *Engine) beginDelivery(lane []*Row) bool {
	row := lane[0]

	// Admitting a row can cost a query or change a schedule, so do not ask about a row that is already released.
	if !e.isQueued(row) {
		e.releaseQueued(lane)
		return false
	}
	delay, admitted := e.cfg.Supervisor.Admit(row)

	e.mu.Lock()
	defer e.mu.Unlock()

	if !admitted && row.isQueued() {
		e.release(row, Release{Delay: delay})
	}

	// A process that was suspended for longer than the lease must not deliver a row that another process has taken over.
	now := time.Now()
	if !row.isQueued() || now.After(row.leaseUntil) {
		e.releaseQueuedLocked(lane)
		return false
	}

	row.deliveringSince = now
	row.lane = lane
	return true
}

// recordResult ends a row's delivery, and buffers the update that its result asks for. [Await] only ends the call.
func (e *Engine) recordResult(row *Row, result Result) {
	var policy RetryPolicy
	if result.Action == Reject {
		policy = e.cfg.Destination.RetryPolicy(row)
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	if result.Action == Await {
		row.awaited = true
		e.awaitedRows++
		return
	}

	succeeded := result.Action == Complete
	e.cfg.Telemetry.recordDelivery(row, succeeded)
	if row.awaited {
		e.awaitedRows--
	} else {
		e.adjustWorkerLimit(time.Since(row.deliveringSince), succeeded)
	}
	row.deliveringSince = time.Time{}

	switch result.Action {
	case Complete:
		e.complete(row)
	case Reject:
		e.reject(row, result.Err, policy)
	case GiveBack:
		e.giveBack(row, result.Delay, result.Reason)
	case Hold:
		e.hold(row)
	}
}

// complete buffers the completion of a delivered row. The caller must hold e.mu.
func (e *Engine) complete(row *Row) {
	t := e.cfg.Telemetry
	t.Count(t.Metrics.Published, row)
	e.completed++

	row.doNotDeliver = true
	e.unwritten.completions = append(e.unwritten.completions, row.Lease)
	e.outcomesAdded.signal()
}

// reject buffers a rejection of a row that failed with err, logs it, and releases the rest of its lane. The row becomes
// dead if it reaches the policy's limit, and is otherwise retried after the policy's backoff. The caller must hold e.mu.
func (e *Engine) reject(row *Row, err error, policy RetryPolicy) {
	t := e.cfg.Telemetry
	t.Count(t.Metrics.Rejected, row)

	fields := t.LogFields(row)
	fields["rejections"] = row.Rejections + 1 // include this rejection, to match the stored count
	if row.Rejections+1 >= policy.MaxRejections {
		t.Count(t.Metrics.Dead, row)
		t.logError(logRejectionsExhausted, TruncateError(err), fields)
	} else {
		t.logRepeating(logMessageRejected, TruncateError(err), fields)
	}

	e.bufferRejection(row, storage.Rejection{
		Error:        err.Error(),
		Allowed:      policy.MaxRejections,
		Delay:        timeutil.Jittered(policy.MinDelay, policy.MaxDelay, row.Rejections-policy.ExemptRejections),
		Unclassified: policy.Unclassified,
	})
	e.releaseRestOfLane(row)
}

// rejectAfterPanic buffers a rejection of a row whose delivery has panicked, and releases the rest of its lane. Unless
// the rejection makes the row dead, the row stays leased until its lease expires, so that it does not immediately crash
// another process too.
func (e *Engine) rejectAfterPanic(row *Row) {
	t := e.cfg.Telemetry
	errPanic := errors.New(t.names.destination + " panicked")
	t.Count(t.Metrics.Panics, row)
	t.logDestinationError(logDestinationPanicked, errPanic, t.LogFields(row))

	limit := e.cfg.Destination.RetryPolicy(row).MaxRejections
	if row.Rejections+1 >= limit {
		t.Count(t.Metrics.Dead, row)
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	row.deliveringSince = time.Time{}
	e.bufferRejection(row, storage.Rejection{Error: errPanic.Error(), Allowed: limit, Hold: true})
	e.releaseRestOfLane(row)
}

// rejectUndecodable marks a row that cannot be decoded as dead, so that it does not block other rows.
func (e *Engine) rejectUndecodable(row *Row) {
	t := e.cfg.Telemetry
	t.Count(t.Metrics.Dead, row)
	t.logError(logMessageUndecodable, row.Fault, t.LogFields(row))

	e.mu.Lock()
	defer e.mu.Unlock()

	// With a limit of one rejection, this one makes the row dead.
	row.deliveringSince = time.Time{}
	e.bufferRejection(row, storage.Rejection{Error: row.Fault.Error(), Allowed: 1})
}

// bufferRejection buffers rejection for the row. The caller must hold e.mu.
func (e *Engine) bufferRejection(row *Row, rejection storage.Rejection) {
	row.doNotDeliver = true
	rejection.Lease = row.Lease
	e.unwritten.rejections = append(e.unwritten.rejections, rejection)
	e.outcomesAdded.signal()
}
