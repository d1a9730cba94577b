package outboxstore

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// This file adapts the number of workers to how quickly the publisher's calls succeed.

// If [ForwarderConfig.Workers] is not set, the number of workers varies between these limits.
const (
	minDefaultWorkers = 8
	maxDefaultWorkers = 64
)

// slowCallDivisor defines a slow publish call as one that takes more than PublishTimeout divided by
// this number. The threshold is low because a publisher that serializes its calls gets slower with each added
// worker, and its calls must stay far from the timeout.
const slowCallDivisor = 30

// successesPerWorker is the number of quick successes that add one worker after the first failed or
// slow call. It is high because growth has a cost: a destination that limits concurrent requests fails a call
// whenever the forwarder exceeds that limit, and each such failure can count as a rejection of the message.
const successesPerWorker = 64

// setWorkerRange returns the number of optional workers: those above minDefaultWorkers, which run only while publish
// calls succeed quickly. There are none if the application has set Workers. There are also none for a publisher that
// writes to a database, for which setWorkerRange sets c.Workers to the minimum.
//
// Call it before setDefaults, which replaces an unset Workers with maxDefaultWorkers.
func (c *ForwarderConfig) setWorkerRange(publisher message.Publisher) (optional int) {
	if c.Workers != 0 {
		return 0
	}
	if transport.UsesDatabase(publisher) { // each call takes a connection that the application may need
		c.Workers = minDefaultWorkers
		return 0
	}
	return maxDefaultWorkers - minDefaultWorkers
}

// workerLimit returns the current maximum number of workers. The caller must hold s.mu.
//
// cfg.Workers includes all optional workers. Only s.addedWorkers of those may run at present.
func (s *forwarderSession) workerLimit() int {
	return s.f.cfg.Workers - s.f.optionalWorkers + s.addedWorkers
}

// adjustWorkerLimit updates the worker limit with the result of a publish call. At first, each quick
// success adds a worker, so the limit doubles with each round trip. Any other result halves the
// number of added workers, and slows all later growth. The caller must hold s.mu.
func (s *forwarderSession) adjustWorkerLimit(took time.Duration, err error) {
	slow := took > s.f.cfg.PublishTimeout/slowCallDivisor
	if err != nil || slow {
		s.addedWorkers /= 2
		s.sawFailedOrSlowCall = true
		s.quickSuccesses = 0
		return
	}

	s.quickSuccesses++
	if !s.sawFailedOrSlowCall || s.quickSuccesses == successesPerWorker {
		s.addedWorkers = min(s.addedWorkers+1, s.f.optionalWorkers)
		s.quickSuccesses = 0
	}
}

// startWorkers starts workers until each queued or active entry has one, or the limit is reached. The caller must hold
// r.mu.
func (r *forwarderRun) startWorkers() {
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
func (r *forwarderRun) applyWorkerLimit() bool {
	if r.f.optionalWorkers == 0 {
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
