package outboxstore

import (
	"math/rand/v2"
	"sync"
	"time"
)

// breakers are circuit breakers, one for each topic whose destination takes nothing for now. Its rows wait together: what each
// would find out by itself costs the other topics their time.
type breakers struct {
	least, most time.Duration // between two tries
	yield       time.Duration // the extra delay of a row that has had its turn

	mu     sync.Mutex
	topics map[string]*breaker
	waited map[int64]int // the last attempt of rows that have only ever waited for their topic, by number
}

// breaker is one of them.
type breaker struct {
	answers int       // that said so, since one was published
	until   time.Time // it is open, and the next row is tried then
	putOff  int       // rows since until was set
	several bool      // rows were put off the time before
	said    time.Time // when a line has said so last
	turns   turns
}

const (
	maxTopics = 10_000  // bounds what is remembered of topics
	maxWaited = 100_000 // and of rows
	// So many rows come again together, and the next ones so much later: all at once would keep the other topics waiting.
	wave, between = 250, 250 * time.Millisecond
)

func newBreakers(cfg ForwarderConfig) *breakers {
	return &breakers{
		least: cfg.MinRetry, most: cfg.MaxRetry,
		// Rows that become due within one poll interval are claimed together.
		yield:  min(max(cfg.MinRetry, 2*cfg.Poll), cfg.MaxRetry),
		topics: map[string]*breaker{}, waited: map[int64]int{},
	}
}

// open notes that a topic's destination takes nothing, and reports whether a line is to say so: one a minute does for all.
func (b *breakers) open(topic string) (say bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, t := time.Now(), b.topics[topic]
	if t == nil {
		if len(b.topics) >= maxTopics {
			clear(b.topics)
		}
		t = &breaker{}
		b.topics[topic] = t
	}
	if now.After(t.until) { // else one that was on its way says the same
		t.until = now.Add(grow(b.least, b.most, t.answers))
		t.answers++
		t.several, t.putOff = t.putOff > 1, 0
		t.turns.probed()
	}
	if say = now.Sub(t.said) > time.Minute; say {
		t.said = now
	}
	return say
}

// isOpen reports whether a topic waits.
func (b *breakers) isOpen(topic string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.topics[topic]
	return t != nil && time.Now().Before(t.until)
}

// putOff says how long a row of such a topic waits, and remembers that it was claimed for nothing.
func (b *breakers) putOff(c Claimed, refused bool) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waited) >= maxWaited {
		clear(b.waited)
	}
	if b.waitedOnly(c) {
		b.waited[c.Lease.Seq] = c.Attempt
	}
	t := b.topics[c.Envelope.Topic]
	if t == nil {
		return 0
	}
	wait := min(max(time.Until(t.until), 0)+time.Duration(t.putOff/wave)*between, b.most)
	t.putOff++
	hadTurn, stalled := t.turns.delay(c.Lease.Seq, refused, wait+b.yield), t.answers > stalledAfter
	switch {
	case t.several && stalled && hadTurn:
		wait += b.yield
	case t.several && stalled, !t.several && c.Attempt > stalledAfter:
		// Forwarders do not share their turns, and a new forwarder has no history, so a fixed order could still starve a row.
		wait += rand.N(2 * gathering)
	case t.several && refused:
		wait += b.least
	}
	return wait
}

// close notes that a topic's destination has taken a row.
func (b *breakers) close(c Claimed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.waited, c.Lease.Seq)
	if t := b.topics[c.Envelope.Topic]; t != nil {
		t.answers, t.until = 0, time.Time{}
	}
}

// onlyWaited reports whether the row is claimed for the first time, or was put off each time before.
func (b *breakers) onlyWaited(c Claimed) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waitedOnly(c)
}

func (b *breakers) waitedOnly(c Claimed) bool {
	return c.Attempt == 1 || b.waited[c.Lease.Seq] == c.Attempt-1
}

// leaveWaiting gives a row back, with those behind it, if its topic waits, and reports whether it did.
func (s *session) leaveWaiting(lane []*item) bool {
	c := lane[0].claimed
	if !s.f.breakers.isOpen(c.Envelope.Topic) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !lane[0].waits() {
		return false
	}
	s.release(lane, s.f.breakers.putOff(c, false))
	s.changed.signal()
	return true
}

// busy gives rows back whose destination takes nothing for now.
func (s *session) busy(lane []*item, err error) {
	c := lane[0].claimed
	s.f.count(s.f.metrics.Unavailable, c)
	if s.f.breakers.open(c.Envelope.Topic) {
		s.f.logError("messages of this topic wait: their destination takes nothing for now; it is tried again by itself", brief(err), s.f.fields(c))
	}
	s.release(lane, s.f.breakers.putOff(c, true))
}
