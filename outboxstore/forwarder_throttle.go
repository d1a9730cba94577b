package outboxstore

import "time"

// throttle limits the publish calls for rows that are likely to fail with an unclassified error.
// Such rows accumulate during a partial outage, in which only some topics or messages fail. If each
// were tried whenever it became due, they would occupy the workers and look like an outage of the
// whole broker.
//
// Each topic has two circuit breakers (see [gate]), which delay rows after a series of failures:
//
//   - topicThrottle.retry delays rows that have failed before, for as long as they keep failing.
//   - topicThrottle.first spreads out a burst of rows that were never tried, so that other topics
//     are not queued behind them. Such a row may be publishable, so it is given a later time (its
//     turn) at which it is tried regardless of the breakers.
//
// The session's lock guards a throttle.
type throttle struct {
	successes int64                // number of published rows
	healthy   map[string]time.Time // last success of each topic that has had no new failure since
	failed    map[int64]int64      // by Seq, the value of successes at a row's first unclassified error
	untried   map[int64]bool       // by Seq, the rows that a first gate delayed; true if the row has a turn
	topics    map[string]*topicThrottle
	slot      time.Time // spreads the due times of delayed rows; see [session.throttled]
}

type topicThrottle struct {
	failures     int           // since a row that had failed was last published
	last         time.Time     // when the last failed publish call ended
	cost         time.Duration // the duration of that call
	turn         time.Time     // the last turn given to an untried row
	mixed        time.Time     // the topic's last success after more than [probes] failures
	retry, first gate
}

// healthyFor is how long a successful publish counts as evidence that only some topics or messages
// are failing, rather than the whole broker.
const healthyFor = time.Hour

func newThrottle() throttle {
	return throttle{failed: map[int64]int64{}, untried: map[int64]bool{}, topics: map[string]*topicThrottle{}, healthy: map[string]time.Time{}}
}

// history reports whether the row has failed before. known reports whether another row was
// published after such a failure, which suggests that the broker as a whole is not the cause. A row
// with a counted rejection is always known. So is a row that this session has no record of but that
// has had more than [stalledAfter] attempts, for example before a restart.
func (th *throttle) history(c Claimed) (failed, known bool) {
	if at, ok := th.failed[c.Lease.Seq]; ok || c.Rejections > 0 {
		return true, c.Rejections > 0 || at < th.successes
	}
	_, untried := th.untried[c.Lease.Seq]
	known = !untried && c.Attempt > stalledAfter
	return known, known
}

// recordSuccess records that the row was published. If the row had failed before, the outage may be
// over, so all throttling of its topic ends.
func (th *throttle) recordSuccess(c Claimed) {
	if failed, _ := th.history(c); failed {
		delete(th.topics, c.Envelope.Topic)
	} else if t := th.topics[c.Envelope.Topic]; t != nil {
		t.first = gate{}
		if t.failures > probes {
			t.mixed = time.Now()
		}
	}
	delete(th.failed, c.Lease.Seq)
	delete(th.untried, c.Lease.Seq)
	th.successes++
	if len(th.healthy) >= maxTopics {
		clear(th.healthy)
	}
	th.healthy[c.Envelope.Topic] = time.Now()
}

// recordFailure records an unclassified error of a publish call that began at started. expected
// reports whether earlier results show that only some topics or messages are failing, so that the
// error is no sign of a broker outage. first reports whether this is the row's first recorded
// failure.
func (th *throttle) recordFailure(c Claimed, started time.Time, maxPause time.Duration) (expected, first bool) {
	if len(th.failed) >= maxWaited {
		clear(th.failed)
	}
	t := th.topics[c.Envelope.Topic]
	if t == nil || started.Sub(t.last)/3 > maxPause { // an earlier outage says nothing about this one
		if len(th.topics) >= maxTopics {
			clear(th.topics)
		}
		t = &topicThrottle{}
		th.topics[c.Envelope.Topic] = t
	}
	t.failures, t.last, t.cost = t.failures+1, time.Now(), time.Since(started)

	seq := c.Lease.Seq
	_, seen := th.failed[seq]
	failed, known := th.history(c)
	if !known {
		delete(th.healthy, c.Envelope.Topic)
	}
	expected = known || t.failures > probes && (time.Since(t.mixed) < healthyFor || th.anyHealthy())
	switch {
	case expected && failed:
		t.retry.recordFailure(started, th.successes, maxPause)
	case expected && !th.untried[seq]:
		t.first.recordFailure(started, th.successes, min(time.Second, maxPause))
	}
	delete(th.untried, seq)
	th.failed[seq] = th.successes
	if known {
		th.failed[seq] = -1 // below any count of successes, so the row stays known
	}
	return expected, !seen
}

func (th *throttle) anyHealthy() bool {
	for topic, last := range th.healthy {
		if time.Since(last) < healthyFor {
			return true
		}
		delete(th.healthy, topic)
	}
	return false
}

// gate is a circuit breaker for some of a topic's rows. It closes for a short time after 10
// ([probes]) back-to-back failures. While the gate is closed, those rows are not published: their
// leases are released, and they become due again after a delay.
type gate struct {
	fails     int           // back-to-back failures since the gate last closed
	spent     time.Duration // total duration of those publish calls
	last      time.Time     // when the last of them ended
	until     time.Time     // the gate is closed until this time
	closings  int           // consecutive closings between which no row of any topic was published
	published int64         // the number of published rows when the gate last closed
}

// recordFailure records a failed publish call that began at started. published is the number of
// rows published so far.
func (g *gate) recordFailure(started time.Time, published int64, maxPause time.Duration) {
	now, minPause := time.Now(), min(time.Second, maxPause)
	if g.closed() {
		return
	}
	if started.Sub(g.last) > minPause { // occasional failures need no throttling
		g.fails, g.spent = 0, 0
	}
	g.fails, g.spent, g.last = g.fails+1, g.spent+now.Sub(started), now
	if g.fails < probes {
		return
	}
	if published > g.published {
		g.closings = 0
	}
	// Delay the rows for at least as long as the failed calls took, up to maxPause. Slow failures
	// then leave the workers time for other rows.
	g.until = now.Add(max(grow(minPause, maxPause, g.closings), min(g.spent, maxPause)))
	g.fails, g.spent, g.closings, g.published = 0, 0, g.closings+1, published
}

func (g *gate) closed() bool { return time.Now().Before(g.until) }

// throttled checks whether repeated failures of the first row's topic require a delay; see
// [throttle]. If so, it releases the leases of all the given rows without publishing them, and
// returns true.
func (s *session) throttled(lane []*item) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	th, c, cfg := &s.throttle, lane[0].claimed, &s.f.cfg
	t := th.topics[c.Envelope.Topic]
	if t == nil || !lane[0].waits() {
		return false
	}
	var delay time.Duration
	switch failed, _ := th.history(c); {
	case failed && t.retry.closed():
		delay = s.f.uncountedDelay(c)
	case !failed && t.first.closed() && !th.untried[c.Lease.Seq]:
		if len(th.untried) >= maxWaited {
			clear(th.untried)
		}
		// Schedule the untried rows one after another, spaced so that their publish calls occupy
		// half of the workers. The schedule reaches at most MaxPause ahead, so that publishing
		// resumes soon after the outage. A row that does not fit is delayed by MaxPause, and may
		// then be delayed again.
		delay = max(time.Until(t.turn), 0) + 2*t.cost/time.Duration(s.workerLimit())
		th.untried[c.Lease.Seq] = delay < cfg.MaxPause
		if delay < cfg.MaxPause {
			t.turn = time.Now().Add(delay)
		} else {
			delay = cfg.MaxPause
		}
	default:
		return false
	}
	// Space the due times of delayed rows 1 ms apart, up to MaxRetry ahead. A large backlog that
	// became due all together would delay other topics.
	queued := min(max(time.Until(th.slot), 0)+between/wave, cfg.MaxRetry)
	th.slot = time.Now().Add(queued)
	s.release(lane, max(delay, queued))
	s.changed.signal()
	return true
}
