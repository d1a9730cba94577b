package outboxstore

import (
	"sync"
	"time"
)

const (
	// maxKeys bounds how many ordering keys one claim passes over on its way to one that is due.
	// The next claim goes on from there.
	maxKeys = 1000
	// fullEvery is the time between two claims that look at everything. The others look only at
	// rows that became due at most markLag before the newest one seen. While a long transaction
	// elsewhere keeps the index entries of forwarded rows alive, a claim would otherwise step over
	// all of them every time.
	fullEvery = time.Second
	markLag   = time.Second
	// beforeAnyDue is a time, in microseconds, that every database can tell and no envelope may have.
	beforeAnyDue = -1 << 56
)

// scans holds one scan per topic filter. With a shared scan, the claims of one topic would move the
// position past the rows of another.
type scans struct {
	mu      sync.Mutex
	byTopic map[string]*scan
}

func (s *scans) of(topic string) *scan {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTopic == nil {
		s.byTopic = map[string]*scan{}
	}
	if s.byTopic[topic] == nil {
		s.byTopic[topic] = &scan{topic: topic}
	}
	return s.byTopic[topic]
}

// appended calls [scan.appended] for every topic.
func (s *scans) appended(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scan := range s.byTopic {
		scan.appended(due)
	}
}

// scan remembers where claims have been. It is a hint only: what it misses, because it committed
// late or came from another process, is found by the next full claim.
type scan struct {
	topic string // the filter of these claims; empty for none

	mu     sync.Mutex
	cursor string    // the ordering key after which the next claim looks on
	mark   int64     // due time of the newest row seen, in microseconds
	full   time.Time // of the last claim that looked at everything
	found  int       // rows of the last claim: the next one makes room for as many at once
}

type view struct {
	scan   *scan
	cursor string
	from   int64 // microseconds
	full   bool
	likely int // how many rows there may be
}

func (s *scan) next() view {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := view{scan: s, cursor: s.cursor, from: s.mark - markLag.Microseconds(), full: s.mark == 0 || time.Since(s.full) >= fullEvery, likely: s.found}
	if v.full {
		v.from = beforeAnyDue
		s.full = time.Now()
	}
	return v
}

func (s *scan) seen(rows []Claimed, stopped string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor, s.found = stopped, len(rows)
	for _, c := range rows {
		if c.Envelope.OrderingKey == "" {
			s.mark = max(s.mark, c.Envelope.DueAt.UnixMicro())
		}
	}
}

// repeatFull makes the next claim a full one. A full claim that reached its byte limit may have left
// expired leases or late commits, which other claims do not see.
func (s *scan) repeatFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = time.Time{}
}

// appended makes sure that rows of this process which are due since the given time are looked at.
func (s *scan) appended(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark = min(s.mark, due)
}
