package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
)

// This file distributes claimed rows among the worker goroutines. The claim loop splits the rows into entries, and
// each worker takes one entry at a time from a channel. All claimed rows of an ordering key go into one entry, called
// a lane, so that a single worker publishes them in order.

// queueEntry is a list of rows that one worker publishes.
type queueEntry struct {
	rows []*leasedRow

	// isGroup is true if the rows can share a PublishEach call: they have one topic and no ordering key,
	// and [forwarderRun.canGroup] has accepted each of them. Otherwise they are published one at a time.
	isGroup bool
}

// enqueue queues rows for the workers. It starts workers only on demand, because Workers can be in
// the hundreds and the garbage collector scans every goroutine's stack. It reports whether
// rows must wait for a worker. The cancellation of ctx begins the shutdown. From then on, enqueue may release rows
// instead of queuing them.
func (r *forwarderRun) enqueue(ctx context.Context, rows []*leasedRow) (allWorkersBusy bool) {
	entries := r.splitIntoEntries(rows)

	r.mu.Lock()
	r.queuedEntries += len(entries)
	r.startWorkers()
	allWorkersBusy = r.queuedEntries+r.activeEntries > r.runningWorkers
	r.mu.Unlock()

	for _, entry := range entries {
		select {
		case r.queue <- entry:
		case <-ctx.Done():
			// The send can block, so the shutdown must be able to end it. The channel normally has room for every
			// claim. But while all workers are stuck, the leases of queued rows can expire. The forwarder then claims
			// more rows, although the old entries still occupy the channel.
			//
			// The entry stays counted in r.queuedEntries, so endEntry will not resolve the rows that failed with an
			// unclassified error. Run resolves them at the end of the shutdown.
			r.releaseQueued(entry.rows)
		}
	}

	return allWorkersBusy
}

// runWorker publishes queued entries until the queue is closed, or until the worker limit falls below the number of
// workers. If the publisher panics, runWorker logs the panic, saves it in r.firstPanic and stops Run.
//
// publishCtx is canceled when the graceful shutdown times out. stopClaiming begins that shutdown.
func (r *forwarderRun) runWorker(publishCtx context.Context, stopClaiming context.CancelFunc) {
	// recover returns nil after runtime.Goexit, so only this flag tells that from a normal return.
	returned := false
	defer func() {
		if returned {
			return
		}

		p := recover()
		if p == nil {
			p = errors.New("outboxstore: the publisher called runtime.Goexit")
		}

		r.f.logError(logForwarderPanicked, fmt.Errorf("%v\n%s", p, debug.Stack()), nil)

		// Run raises the panic again after it has written the outcomes.
		r.mu.Lock()
		if r.firstPanic == nil {
			r.firstPanic = p
		}
		r.stopping = true
		r.mu.Unlock()

		stopClaiming()
	}()

	// publishGroup and publishLane each count their entry with beginEntry and endEntry.
	for entry := range r.queue {
		if entry.isGroup {
			r.publishGroup(publishCtx, entry.rows)
		} else {
			r.publishLane(publishCtx, entry.rows)
		}

		if !r.applyWorkerLimit() {
			break
		}
	}

	returned = true
}

// publishLane publishes rows one at a time, in order, and stops at the first failure. The rows are a
// lane, a single row without an ordering key, or the entries that [forwarderRun.moveOutageCausesLast] has merged.
//
// During a shutdown or a broker outage, it releases the remaining rows. If a row fails, publishFirst withholds the
// rows behind it, so publishLane only returns.
func (r *forwarderRun) publishLane(publishCtx context.Context, lane []*leasedRow) {
	r.beginEntry()
	defer r.endEntry()

	for len(lane) > 0 {
		if r.mustStop() {
			r.releaseQueued(lane)
			return
		}

		if !r.publishFirst(publishCtx, lane) {
			return
		}

		lane = lane[1:]
	}
}

// beginEntry records that a worker has taken an entry from the queue. The worker must call [forwarderRun.endEntry] when
// it is done with the entry.
func (r *forwarderRun) beginEntry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queuedEntries--
	r.activeEntries++
}

// endEntry records that a worker is done with its entry. The last active worker signals r.workersIdle.
//
// A row that failed with an unclassified error waits for the results of other rows, which show
// whether its message or the broker is the cause. If no row is left to publish, no such result can follow, so endEntry
// rejects or releases those rows now.
func (r *forwarderRun) endEntry() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.activeEntries--
	if r.activeEntries == 0 {
		r.workersIdle.signal()
		if r.queuedEntries == 0 {
			r.resolveUndecidedLocked()
		}
	}
}

// mustStop reports whether workers must release their rows, because of a shutdown or a broker outage.
func (r *forwarderRun) mustStop() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stopping || r.outageDetector.IsDown()
}

// splitIntoEntries splits claimed rows into entries for the worker queue. An entry contains the rows of one
// ordering key, a group of rows for an [EachPublisher], or a single row.
func (r *forwarderRun) splitIntoEntries(rows []*leasedRow) (entries []queueEntry) {
	// Rows can share an entry if they have the same ordering key, or no key and the same topic.
	type entryKey struct{ orderingKey, topic string }
	filling := map[entryKey]int{} // index of the entry that is currently being filled

	for _, row := range rows {
		key := entryKey{orderingKey: row.claimed.Envelope.OrderingKey}
		maxRows := len(rows)
		if key.orderingKey == "" {
			key.topic = row.claimed.Envelope.Topic
			maxRows = 1
			if r.canGroup(row) {
				maxRows = maxGroupSize
			}
		}

		if at, found := filling[key]; found && len(entries[at].rows) < maxRows {
			entries[at].rows = append(entries[at].rows, row)

			// An entry becomes a group only with its second row. A single row is published with an ordinary Publish
			// call.
			entries[at].isGroup = key.orderingKey == ""
			continue
		}

		if maxRows > 1 {
			filling[key] = len(entries)
		}
		entries = append(entries, queueEntry{rows: []*leasedRow{row}})
	}

	return r.moveOutageCausesLast(entries)
}

// moveOutageCausesLast moves rows that may be causing a broker outage to the end of the worker queue, so that
// other rows are published first. It selects the entries whose first row has failed
// with [ErrUnavailable] at least twice. It merges them into one final entry, ordered from fewest to
// most failures.
//
// A message can itself cause ErrUnavailable, and each such error stops all publishing. If its row were tried first after
// every backoff, no other row would be published. Merging the entries makes one worker try these rows in turn.
func (r *forwarderRun) moveOutageCausesLast(entries []queueEntry) []queueEntry {
	r.mu.Lock()
	defer r.mu.Unlock()

	penalty := func(entry queueEntry) int { return r.outageDetector.Penalty(entry.rows[0].claimed.Lease.Seq) }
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
	var merged []*leasedRow
	for _, entry := range penalized {
		merged = append(merged, entry.rows...)
	}

	return append(entries, queueEntry{rows: merged})
}

// canGroup reports whether a row can share a PublishEach call with other rows. A row that is being
// retried cannot, unless only [ErrBusy] delayed it. The row may have made the publisher panic, and
// a panic in a shared call cannot be attributed to one row.
//
// A row with a Fault cannot either: its metadata could not be decoded, so it is never passed to the publisher.
func (r *forwarderRun) canGroup(row *leasedRow) bool {
	return r.f.eachPublisher != nil && row.claimed.Fault == nil && r.f.breakers.OnlyDeferred(row.outageRow())
}
