package outage

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file handles topics whose publisher reports a busy destination. Such a failure opens the topic's breaker for a
// backoff, which is called a trip. The publish calls that follow the backoff are probes: they test whether the
// destination accepts messages again. A success resets the backoff, and another failure opens the breaker for longer.

// Breakers holds a circuit breaker for each topic whose destination is busy, for example because a
// queue is full. While a breaker is open, the topic's claimed rows are deferred: released with a
// delay and without a publish call. Trying each row would slow down the other topics.
//
// Breakers is safe for concurrent use.
type Breakers struct {
	cfg Config
	// failedRowDelay is an extra delay that moves a row that has failed behind its topic's untried rows. It is
	// at least two poll intervals, if MaxRetry allows, because rows that become due within one
	// interval are claimed together.
	failedRowDelay time.Duration

	mu               sync.Mutex
	topics           map[string]*breaker
	deferredAttempts map[int64]int // by Seq, the latest Attempt of each row whose claims have all ended in a deferral
}

// breaker is the circuit breaker of one topic.
type breaker struct {
	trips           int // how often the breaker has opened since the last successful publish
	openUntil       time.Time
	deferredCount   int        // rows deferred since openUntil was set
	deferredSeveral bool       // whether more than one row was deferred in the previous open period
	probeOrder      roundRobin // which rows have failed, so that the others probe first
}

// stalledAfter is the number of consecutive trips above which a topic counts as stalled.
// The forwarder then tries the topic's untried rows before those that have
// failed. Doing so earlier would slow down a broker queue that is full but draining.
const stalledAfter = 3

// NewBreakers returns breakers that are all closed.
func NewBreakers(cfg Config) *Breakers {
	return &Breakers{
		cfg:              cfg,
		failedRowDelay:   min(max(cfg.MinRetry, 2*cfg.Poll), cfg.MaxRetry),
		topics:           map[string]*breaker{},
		deferredAttempts: map[int64]int{},
	}
}

// Open stops publishing to a busy topic for a backoff.
//
// After each backoff, about one publish call per worker probes the topic. With an EachPublisher,
// each call can have several messages.
func (b *Breakers) Open(topic string, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()

	t, found := b.topics[topic]
	if !found {
		clearIfFull(b.topics, maxTopics)
		t = &breaker{}
		b.topics[topic] = t
	}

	if now.After(t.openUntil) { // while open, results of in-flight calls do not extend the backoff
		// The topic's deferred rows are claimed again after each backoff, in groups. For a very large
		// backlog, raise the maximum backoff to the time that all groups take, so that these claims
		// do not delay other topics.
		limit := min(max(b.cfg.MaxPartialBackoff(), t.staggerDelay()), b.cfg.MaxRetry)
		t.openUntil = now.Add(timeutil.Jittered(b.cfg.MinRetry, limit, t.trips))
		t.trips++

		t.deferredSeveral = t.deferredCount > 1
		t.deferredCount = 0
		t.probeOrder.startNewPassIfDue(now)
	}
}

// MayDefer reports whether the topic has been busy since its last successful publish. If not,
// [Breakers.IsOpen] is false at any time.
//
// The forwarder calls it first, to avoid reading the clock for each message of a healthy topic.
func (b *Breakers) MayDefer(topic string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, found := b.topics[topic]
	return found && t.trips > 0
}

// IsOpen reports whether the topic's rows must be deferred.
func (b *Breakers) IsOpen(topic string, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, found := b.topics[topic]
	return found && now.Before(t.openUntil)
}

// Defer records that a row of a busy topic is released, and returns its delay. failed is true if the
// publisher reported the busy destination for this row, and false if the row was not tried.
func (b *Breakers) Defer(row Row, failed bool, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	clearIfFull(b.deferredAttempts, maxRows)

	// Record that this claim too has ended only in a deferral, so that [Breakers.OnlyDeferred] is true at the next
	// claim.
	if b.onlyDeferred(row) {
		b.deferredAttempts[row.Seq] = row.Attempt
	}

	t, found := b.topics[row.Topic]
	if !found { // the topic has no breaker, for example because clearIfFull has dropped it
		return 0
	}

	// The row waits until the breaker closes, and longer the more rows were deferred before it.
	wait := min(max(t.openUntil.Sub(now), 0)+t.staggerDelay(), b.cfg.MaxRetry)
	t.deferredCount++

	failedInPass := t.probeOrder.record(row.Seq, failed, now.Add(wait+b.failedRowDelay))

	// The delays decide which rows probe the topic next. A topic can feed several broker queues. If the same row always
	// came first and its queue stayed full, the rows for the other queues would never be tried. A stalled topic
	// therefore varies the order. If at most one row was deferred in the previous open period, the row's Attempt
	// measures the stall instead of trips, because Attempt is stored and survives a restart.
	stalled := t.trips > stalledAfter
	backlogStalled := t.deferredSeveral && stalled
	loneRowStalled := !t.deferredSeveral && row.Attempt > stalledAfter

	switch {
	case backlogStalled && failedInPass: // let the untried rows go first
		wait += b.failedRowDelay
	case backlogStalled || loneRowStalled:
		// Add jitter to vary which row is tried first after the backoff. A forwarder knows neither the failures of
		// other forwarders nor its own from before a restart, so with a fixed order, some row might never be tried.
		//
		// A row's delay starts only when its release is written to the database, which usually happens within
		// WriteAllowance. The jitter can be longer than that, so that the order of the writes does not decide.
		wait += rand.N(2 * b.cfg.WriteAllowance)
	case t.deferredSeveral && failed:
		// The topic is not stalled yet, so the row that has just failed falls only slightly behind the others.
		wait += b.cfg.MinRetry
	}

	return wait
}

// RecordPublished closes the breaker of the row's topic and resets its backoff. It also forgets the row's deferrals.
func (b *Breakers) RecordPublished(row Row) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.deferredAttempts, row.Seq)
	if t, found := b.topics[row.Topic]; found {
		t.trips = 0
		t.openUntil = time.Time{}
	}
}

// OnlyDeferred reports whether the row is on its first claim, or was released after each earlier
// claim only because this forwarder found its topic busy.
//
// Such a row cannot have made the publisher panic, so the forwarder may publish it in one call with other rows.
func (b *Breakers) OnlyDeferred(row Row) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.onlyDeferred(row)
}

// onlyDeferred reports whether the row is on its first claim, or each earlier claim ended only in a deferral; see
// [Breakers.OnlyDeferred]. The caller must hold b.mu.
func (b *Breakers) onlyDeferred(row Row) bool {
	return row.Attempt == 1 || b.deferredAttempts[row.Seq] == row.Attempt-1
}

// staggerDelay returns the time over which the deferred rows become due. It is 1 s per 1,000 rows, which limits the
// load of a large backlog on the database. The callers cap it at MaxRetry.
func (t *breaker) staggerDelay() time.Duration {
	return time.Duration(t.deferredCount/staggerGroupSize) * staggerInterval
}

// roundRobin tracks which rows of a busy topic have failed, so that the other rows can be tried
// first. A topic can feed several broker queues. If only the rows for a full queue were retried, the
// rows for the other queues would never be published.
//
// The rows are tried in passes. A pass covers only the rows that were already deferred when it
// began, so it ends even if new rows keep arriving.
type roundRobin struct {
	highestSeq       int64          // of all rows deferred so far
	highestSeqInPass int64          // highestSeq when the pass began; later rows are not part of the pass
	failedInPass     map[int64]bool // by Seq
	passEnd          time.Time      // when every untried row of this pass will have been claimed again
}

// startNewPassIfDue is called when the breaker opens. If every row of the current pass has had time to be
// tried, or too many failed rows are tracked, it starts a new pass.
func (r *roundRobin) startNewPassIfDue(now time.Time) {
	if now.After(r.passEnd) || len(r.failedInPass) >= maxRows {
		r.highestSeqInPass = r.highestSeq
		r.failedInPass = map[int64]bool{}
	}
}

// record notes that row seq will be due again by dueBy, and whether it has just failed. It reports
// whether the row has failed during the current pass.
func (r *roundRobin) record(seq int64, failed bool, dueBy time.Time) (hasFailed bool) {
	r.highestSeq = max(r.highestSeq, seq)
	if failed {
		r.failedInPass[seq] = true
	}

	// The pass lasts until each of its untried rows has been due again.
	untriedInPass := seq <= r.highestSeqInPass && !r.failedInPass[seq]
	if untriedInPass && dueBy.After(r.passEnd) {
		r.passEnd = dueBy
	}

	return r.failedInPass[seq]
}
