package connpool

import (
	"slices"
	"time"
)

// This file detects periods in which no handler transaction begins or ends, and reports them.

const (
	checkEvery = time.Second
	// exhaustedAfter is how long a pool must be full, without progress, to count as exhausted.
	exhaustedAfter = 10 * time.Second
	// stalledAfter applies to all other stalls. It is longer, because the handlers may only be slow.
	stalledAfter = 30 * time.Second
	// reportEvery is the minimum time between two reports of the same severity for one pool.
	reportEvery = 5 * time.Minute
	// waitsUnread stands for a value of Stats.Waits that the next check reads; see ForFixed.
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
	// Open is the number of open handler transactions.
	Open int
	// Waiting is the number of handler transactions that are waiting for a slot or a connection.
	Waiting int
	// Consumers lists the consumers of the open transactions, sorted.
	Consumers []string
}

// stallDetector is the state of the stall detection. Its timer runs only while requests are open.
type stallDetector struct {
	timer        *time.Timer
	lastProgress time.Time // when a transaction last began or ended
	fullSince    time.Time // since when every check has found the pool full, or zero

	reportedStall, reportedExhausted time.Time
}

func (g *Gate) startStallTimer() {
	if g.stalls.timer == nil {
		// A timer is not reused, because it belongs to the testing/synctest bubble that created it.
		g.stalls.timer = time.AfterFunc(checkEvery, g.checkForStall)
	}
}

func (g *Gate) stopStallTimer() {
	g.stalls.timer.Stop()
	g.stalls.timer = nil
	g.stalls.fullSince = time.Time{}
}

// checkForStall runs on the timer. It reports a stall after releasing g.mu.
func (g *Gate) checkForStall() {
	g.mu.Lock()

	// The last transaction ended after the timer had fired.
	if g.stalls.timer == nil {
		g.mu.Unlock()
		return
	}

	g.stalls.timer.Reset(checkEvery)
	g.dispatch() // the pool may have grown
	stall, oldest := g.takeDueStall(time.Now())
	g.mu.Unlock()

	if oldest != nil {
		oldest.Reporter.ReportStall(stall)
	}
}

// takeDueStall records whether the pool is full. If a report is due, it returns the stall and its oldest transaction,
// and records the report's time, which suppresses the next ones for reportEvery. Otherwise oldest is nil. The caller
// holds g.mu.
func (g *Gate) takeDueStall(now time.Time) (s Stall, oldest *Request) {
	w := &g.stalls
	s = Stall{Duration: now.Sub(w.lastProgress), Pool: g.stats(), Waiting: g.shares.waiting}

	poolIsFull := s.Pool.Size != 0 && s.Pool.InUse >= s.Pool.Size
	if !poolIsFull {
		w.fullSince = time.Time{}
	} else if w.fullSince.IsZero() {
		w.fullSince = now
	}

	// On a fixed pool, a transaction does not read the costly statistics when it begins, so supply them now.
	for r := range g.open {
		if r.waits == waitsUnread {
			r.waits = s.Pool.Waits
		}
	}

	if s.Duration < exhaustedAfter {
		return s, nil
	}

	for r := range g.open {
		if r.began.IsZero() { // it has a slot, but no connection yet
			s.Waiting++
			continue
		}

		s.Open++
		s.Consumers = append(s.Consumers, r.Consumer)

		if oldest == nil || r.began.Before(oldest.began) {
			oldest = r
		}
	}

	if oldest == nil {
		return s, nil
	}

	// pgxpool does not count a wait until it ends, so waiting messages are evidence too. Waiters on
	// a pool of one prove nothing, because background work waits there for any slow handler.
	hasWaiters := s.Pool.Size > 1 && (s.Pool.Waits > oldest.waits || s.Waiting > 0)
	stayedFull := !w.fullSince.IsZero() && now.Sub(w.fullSince) >= exhaustedAfter
	s.Exhausted = hasWaiters && stayedFull

	switch {
	case s.Exhausted && now.Sub(w.reportedExhausted) >= reportEvery:
		w.reportedExhausted = now
		w.reportedStall = now
	case !s.Exhausted && s.Duration >= stalledAfter && now.Sub(w.reportedStall) >= reportEvery:
		w.reportedStall = now
	default:
		return s, nil
	}

	slices.Sort(s.Consumers)
	s.Consumers = slices.Compact(s.Consumers)
	return s, oldest
}
