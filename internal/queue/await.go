package queue

import (
	"context"
	"time"
)

// This file waits for the results that a destination learns only after [Destination.Deliver] has returned; see [Await].
//
// Such a wait must not delay other rows, whose delivery may be just what it waits for. It therefore occupies no worker.
// At first, its lane still counts toward the limit of leased rows, which makes the claims follow the destination's
// pace. After lateAfter, the lane is late, and makes room for other rows.

// lateAfter is how long an awaited row can keep the engine from claiming.
const lateAfter = time.Second

// awaitLane waits in a new goroutine for the result of lane[0], and then delivers the rest of the lane there.
func (r *run) awaitLane(ctx context.Context, lane []*Row, wait func(context.Context) Result) {
	r.workers.Go(func() {
		r.stopOnPanic(func() {
			timer := time.AfterFunc(lateAfter, func() { r.markLate(lane) })
			result := wait(ctx)
			timer.Stop()

			r.recordResult(lane[0], result)
			if result.Action != Complete || len(lane) == 1 {
				return
			}

			r.mu.Lock()
			r.queuedEntries++ // deliverLane takes its entry from this count
			r.mu.Unlock()

			r.deliverLane(ctx, lane[1:])
		})
	})
}

func (e *Engine) markLate(lane []*Row) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, row := range lane {
		row.late = true
	}
	e.roomFreed.signal()
}

// LateRows returns the number of a topic's leased rows that are late. The engine does not limit that number, so a
// destination that returns [Await] must.
func (e *Engine) LateRows(topic string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, row := range e.leased {
		if row.late && row.Envelope.Topic == topic {
			n++
		}
	}
	return n
}

// limitedRows yields the leased rows that count toward the limits of a claim. The caller must hold e.mu.
func (e *Engine) limitedRows(yield func(*Row) bool) {
	for _, row := range e.leased {
		if !row.late && !yield(row) {
			return
		}
	}
}
