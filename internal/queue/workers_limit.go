package queue

import "time"

// This file adapts the number of workers to how quickly deliveries succeed.

// slowCallDivisor defines a slow delivery as one that takes more than Timeout divided by
// this number. The threshold is low because a destination that serializes its calls gets slower with each added
// worker, and its calls must stay far from the timeout.
const slowCallDivisor = 30

// successesPerWorker is the number of quick successes that add one worker after the first failed or
// slow call. It is high because growth has a cost: a destination that limits concurrent requests fails a call
// whenever the engine exceeds that limit, and each such failure can count as a rejection of the message.
const successesPerWorker = 64

// WorkerLimit returns the current maximum number of concurrent deliveries.
func (e *Engine) WorkerLimit() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.workerLimit()
}

// workerLimit returns the current maximum number of workers. The caller must hold e.mu.
//
// cfg.Workers includes all optional workers. Only e.addedWorkers of those may run at present.
func (e *Engine) workerLimit() int {
	return e.cfg.Workers - e.cfg.OptionalWorkers + e.addedWorkers
}

// adjustWorkerLimit updates the worker limit with the result of a delivery. At first, each quick
// success adds a worker, so the limit doubles with each round trip. Any other result halves the
// number of added workers, and slows all later growth. The caller must hold e.mu.
func (e *Engine) adjustWorkerLimit(took time.Duration, succeeded bool) {
	slow := took > e.cfg.Timeout/slowCallDivisor
	if !succeeded || slow {
		e.addedWorkers /= 2
		e.sawFailedOrSlowCall = true
		e.quickSuccesses = 0
		return
	}

	e.quickSuccesses++
	if !e.sawFailedOrSlowCall || e.quickSuccesses == successesPerWorker {
		e.addedWorkers = min(e.addedWorkers+1, e.cfg.OptionalWorkers)
		e.quickSuccesses = 0
	}
}

// startWorkers starts workers until each queued or active entry has one, or the limit is reached. The caller must hold
// r.mu.
func (r *run) startWorkers() {
	for !r.stopping && r.runningWorkers < min(r.queuedEntries+r.activeEntries, r.workerLimit()) {
		r.startWorker()
		r.runningWorkers++
	}
}

// applyWorkerLimit applies a changed worker limit after a worker has finished an entry. It returns false
// if that worker must exit.
//
// If the limit has fallen, it removes the calling worker from the count. If the limit has risen, it starts more
// workers.
func (r *run) applyWorkerLimit() bool {
	if r.cfg.OptionalWorkers == 0 {
		return true // the limit is fixed, so skip the lock, for which hundreds of workers may compete
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.runningWorkers > r.workerLimit() {
		r.runningWorkers--
		return false
	}

	r.startWorkers()
	return true
}
