package connpool

import (
	"slices"
	"time"
)

// This file detects periods in which no handler transaction begins or ends, and reports them. A request is admitted
// from the time it gets a slot until it is released. Its transaction is open only once it has a connection and has
// begun.

const (
	stallCheckInterval = time.Second
	// exhaustedAfter is how long a pool must be full, without progress, to count as exhausted.
	exhaustedAfter = 10 * time.Second
	// stalledAfter applies to all other stalls. It is longer, because the handlers may only be slow.
	stalledAfter = 30 * time.Second
	// minReportInterval is the minimum time between two reports of the same severity for one pool.
	minReportInterval = 5 * time.Minute
	// waitsUnread is the value of Request.poolWaitsAtBegin until the next check reads Stats.Waits; see ForFixed.
	waitsUnread = -1
)

// Stall describes a period in which handler transactions were open, and none began or ended.
type Stall struct {
	// Duration is the time since a handler transaction last began or ended.
	Duration time.Duration
	// Exhausted is set if the pool has stayed full and callers have had to wait for a connection.
	// It is never set for a pool of one.
	Exhausted bool
	// Pool is the current state of the pool.
	Pool Stats
	// Open is the number of handler transactions that have begun and not yet ended.
	Open int
	// Waiting is the number of handler transactions that are waiting for a slot or a connection.
	Waiting int
	// Consumers lists the consumers of the open transactions, sorted.
	Consumers []string
}

// stallDetector is the state of the stall detection. Its timer runs only while the gate has admitted requests.
type stallDetector struct {
	timer        *time.Timer
	lastProgress time.Time // when a transaction last began or ended
	fullSince    time.Time // since when every check has found the pool full, or zero

	lastStallReport, lastExhaustionReport time.Time
}

// startStallTimer starts the periodic checks unless they are running. The caller holds g.mu.
func (g *Gate) startStallTimer() {
	if g.stalls.timer == nil {
		// Each busy period gets a new timer. In a test, a timer belongs to the testing/synctest bubble that created
		// it, and the gate can outlive that bubble.
		g.stalls.timer = time.AfterFunc(stallCheckInterval, g.checkForStall)
	}
}

// stopStallTimer stops the checks when the last admitted request is released. It resets fullSince, because no check
// will notice if the pool stops being full. The caller holds g.mu.
func (g *Gate) stopStallTimer() {
	g.stalls.timer.Stop()
	g.stalls.timer = nil
	g.stalls.fullSince = time.Time{}
}

// checkForStall runs on the timer. It schedules the next check, admits waiting requests if the pool has grown, and
// reports a stall if one is due. The report calls the application's logger, so it is made without g.mu.
func (g *Gate) checkForStall() {
	g.mu.Lock()

	// The last transaction ended after the timer had fired.
	if g.stalls.timer == nil {
		g.mu.Unlock()
		return
	}

	g.stalls.timer.Reset(stallCheckInterval)
	g.admitWaiting()
	stall, oldest := g.takeDueStall(time.Now())
	g.mu.Unlock()

	if oldest != nil {
		oldest.Reporter.ReportStall(stall)
	}
}

// takeDueStall records whether the pool is full, and sets each poolWaitsAtBegin that is still waitsUnread. If a report
// is due, it returns the stall and its oldest transaction, and records the report's time, which suppresses the next
// ones for minReportInterval. Otherwise oldest is nil. The caller holds g.mu.
func (g *Gate) takeDueStall(now time.Time) (s Stall, oldest *Request) {
	detector := &g.stalls
	s = Stall{Duration: now.Sub(detector.lastProgress), Pool: g.poolStats(), Waiting: g.shares.waiting}

	detector.recordFullness(s.Pool, now)

	// On a fixed pool, a transaction does not read the costly statistics when it begins, so supply them now.
	for r := range g.admitted {
		if r.poolWaitsAtBegin == waitsUnread {
			r.poolWaitsAtBegin = s.Pool.Waits
		}
	}

	// exhaustedAfter is the shorter of the two thresholds, so no report of either kind is due before it.
	if s.Duration < exhaustedAfter {
		return s, nil
	}

	for r := range g.admitted {
		if r.beganAt.IsZero() { // it has a slot, but no connection yet
			s.Waiting++
			continue
		}

		s.Open++
		s.Consumers = append(s.Consumers, r.Consumer)

		if oldest == nil || r.beganAt.Before(oldest.beganAt) {
			oldest = r
		}
	}

	if oldest == nil {
		return s, nil
	}

	// A full pool is exhausted only if callers wait for it. One sign is that the pool's count of waits has grown since
	// the oldest transaction began. pgxpool does not count a wait until it ends, so a waiting handler transaction is a
	// sign too. On a pool of one, neither proves anything, because background work waits there for any slow handler.
	hasWaiters := s.Pool.Size > 1 && (s.Pool.Waits > oldest.poolWaitsAtBegin || s.Waiting > 0)
	stayedFull := !detector.fullSince.IsZero() && now.Sub(detector.fullSince) >= exhaustedAfter
	s.Exhausted = hasWaiters && stayedFull

	if !detector.takeReport(s, now) {
		return s, nil
	}

	slices.Sort(s.Consumers)
	s.Consumers = slices.Compact(s.Consumers)
	return s, oldest
}

// recordFullness updates d.fullSince.
func (d *stallDetector) recordFullness(pool Stats, now time.Time) {
	poolIsFull := pool.Size != 0 && pool.InUse >= pool.Size
	if !poolIsFull {
		d.fullSince = time.Time{}
	} else if d.fullSince.IsZero() {
		d.fullSince = now
	}
}

// takeReport reports whether s is due to be reported, and if so, records now as the time of that report. Exhaustion is
// the more severe report, so it also suppresses the next reports of an ordinary stall, but not vice versa.
func (d *stallDetector) takeReport(s Stall, now time.Time) (due bool) {
	switch {
	case s.Exhausted && now.Sub(d.lastExhaustionReport) >= minReportInterval:
		d.lastExhaustionReport = now
		d.lastStallReport = now
		return true
	case !s.Exhausted && s.Duration >= stalledAfter && now.Sub(d.lastStallReport) >= minReportInterval:
		d.lastStallReport = now
		return true
	}

	return false
}
