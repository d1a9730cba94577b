package queue

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
)

// This file distributes claimed rows among the worker goroutines. The claim loop splits the rows into entries, and
// each worker takes one entry at a time from a channel. All claimed rows of an ordering key go into one entry, called
// a lane, so that a single worker delivers them in order.

// queueEntry is a list of rows that one worker delivers.
type queueEntry struct {
	rows []*Row

	// isGroup is true if the rows share a call of [Grouper.DeliverGroup]: they have one topic and no ordering key.
	// Otherwise they are delivered one at a time.
	isGroup bool
}

// enqueue queues rows for the workers. It starts workers only on demand, because Workers can be in
// the hundreds and the garbage collector scans every goroutine's stack. It reports whether
// rows must wait for a worker. The cancellation of ctx begins the shutdown. From then on, enqueue may release rows
// instead of queuing them.
func (r *run) enqueue(ctx context.Context, rows []*Row) (allWorkersBusy bool) {
	entries := r.splitIntoEntries(rows)

	r.mu.Lock()
	r.queuedEntries += len(entries)
	r.startWorkers()
	allWorkersBusy = r.queuedEntries+r.activeEntries > r.runningWorkers
	r.mu.Unlock()

	for _, entry := range entries {
		select {
		case r.entries <- entry:
		case <-ctx.Done():
			// The send can block, so the shutdown must be able to end it. The channel normally has room for every
			// claim. But while all workers are stuck, the leases of queued rows can expire. The engine then claims
			// more rows, although the old entries still occupy the channel.
			//
			// The entry stays counted in r.queuedEntries, so endEntry will not have the held rows decided. Run does that
			// at the end of the shutdown.
			r.releaseQueued(entry.rows)
		}
	}

	return allWorkersBusy
}

// runWorker delivers queued entries until the queue is closed, or until the worker limit falls below the number of
// workers. deliverCtx is canceled when the graceful shutdown times out.
func (r *run) runWorker(deliverCtx context.Context) {
	// deliverGroup and deliverLane each count their entry with beginEntry and endEntry.
	for entry := range r.entries {
		if entry.isGroup {
			r.deliverGroup(deliverCtx, entry.rows)
		} else {
			r.deliverLane(deliverCtx, entry.rows)
		}

		if !r.applyWorkerLimit() {
			break
		}
	}
}

// stopOnPanic calls deliver. If the destination panics, it logs the panic, saves it in r.firstPanic and stops Run.
func (r *run) stopOnPanic(deliver func()) {
	// recover returns nil after runtime.Goexit, so only this flag tells that from a normal return.
	returned := false
	defer func() {
		if returned {
			return
		}

		p := recover()
		if p == nil {
			p = errors.New(r.cfg.Telemetry.names.destination + " called runtime.Goexit")
		}

		r.cfg.Telemetry.logDestinationError(logEnginePanicked, fmt.Errorf("%v\n%s", p, debug.Stack()), nil)

		// Run raises the panic again after it has written the outcomes.
		r.mu.Lock()
		if r.firstPanic == nil {
			r.firstPanic = p
		}
		r.stopping = true
		r.mu.Unlock()

		r.stopClaiming()
	}()

	deliver()
	returned = true
}

// deliverLane delivers rows one at a time, in order, and stops at the first failure. The rows are a
// lane, a single row without an ordering key, or the entries that [run.moveSuspectsLast] has merged.
//
// During a shutdown or while the destination is down, it releases the remaining rows. If a row fails, deliverFirst
// withholds the rows behind it, so deliverLane only returns.
func (r *run) deliverLane(deliverCtx context.Context, lane []*Row) {
	r.beginEntry()
	defer r.endEntry()

	for len(lane) > 0 {
		if r.mustStop() {
			r.releaseQueued(lane)
			return
		}

		result := r.deliverFirst(deliverCtx, lane)
		if result.Action == Await {
			r.awaitLane(deliverCtx, lane, result.Wait)
		}
		if result.Action != Complete {
			return
		}

		lane = lane[1:]
	}
}

// beginEntry records that a worker has taken an entry from the queue. The worker must call [run.endEntry] when
// it is done with the entry.
func (r *run) beginEntry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queuedEntries--
	r.activeEntries++
}

// endEntry records that a worker is done with its entry. The last active worker signals r.workersIdle.
//
// A held row waits for the results of other rows. If no row is left to deliver, no such result can follow, so the
// supervisor must decide now.
func (r *run) endEntry() {
	r.mu.Lock()
	r.activeEntries--
	idle := r.activeEntries == 0
	mustDecide := idle && r.queuedEntries == 0 && len(r.heldSince) > 0
	r.mu.Unlock()

	if mustDecide {
		r.cfg.Supervisor.DecideHeld()
	}
	if idle {
		r.workersIdle.signal()
	}
}

// mustStop reports whether workers must release their rows, because of a shutdown or because the destination is down.
func (r *run) mustStop() bool {
	r.mu.Lock()
	stopping := r.stopping
	r.mu.Unlock()

	return stopping || r.cfg.Supervisor.IsDown()
}

// maxGroupSize limits the rows in one call of [Grouper.DeliverGroup].
const maxGroupSize = 64

// splitIntoEntries splits claimed rows into entries for the worker queue. An entry contains the rows of one
// ordering key, a group of rows for a [Grouper], or a single row.
func (r *run) splitIntoEntries(rows []*Row) (entries []queueEntry) {
	// Rows can share an entry if they have the same ordering key, or no key and the same topic.
	type entryKey struct{ orderingKey, topic string }
	filling := map[entryKey]int{} // index of the entry that is currently being filled

	for _, row := range rows {
		key := entryKey{orderingKey: row.Envelope.OrderingKey}
		maxRows := len(rows)
		if key.orderingKey == "" {
			key.topic = row.Envelope.Topic
			maxRows = 1
			if r.canGroup(row) {
				maxRows = maxGroupSize
			}
		}

		if at, found := filling[key]; found && len(entries[at].rows) < maxRows {
			entries[at].rows = append(entries[at].rows, row)

			// An entry becomes a group only with its second row. A single row gets an ordinary delivery.
			entries[at].isGroup = key.orderingKey == ""
			continue
		}

		if maxRows > 1 {
			filling[key] = len(entries)
		}
		entries = append(entries, queueEntry{rows: []*Row{row}})
	}

	return r.moveSuspectsLast(entries)
}

// moveSuspectsLast moves the entries whose first row has a [Supervisor.Penalty] to the end of the worker queue. It
// merges them into one final entry, ordered from the lowest penalty to the highest.
//
// Such a row may itself take the destination down. If it were tried first after every backoff, no other row would be
// delivered. Merging the entries makes one worker try these rows in turn.
func (r *run) moveSuspectsLast(entries []queueEntry) []queueEntry {
	penalty := func(entry queueEntry) int { return r.cfg.Supervisor.Penalty(entry.rows[0]) }
	var penalized []queueEntry
	entries = slices.DeleteFunc(entries, func(entry queueEntry) bool {
		if penalty(entry) == 0 {
			return false
		}
		penalized = append(penalized, entry)
		return true
	})

	if len(penalized) == 0 {
		return entries
	}

	slices.SortStableFunc(penalized, func(a, b queueEntry) int { return penalty(a) - penalty(b) })

	// The merged rows can have different topics and ordering keys, so they are never a group.
	var merged []*Row
	for _, entry := range penalized {
		merged = append(merged, entry.rows...)
	}

	return append(entries, queueEntry{rows: merged})
}

// canGroup reports whether a row can share a delivery with other rows. A row with a Fault cannot, because it is never
// passed to the destination.
func (r *run) canGroup(row *Row) bool {
	return r.cfg.Grouper != nil && row.Fault == nil && r.cfg.Grouper.CanGroup(row)
}
