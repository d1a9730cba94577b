package outboxstore

import (
	"sync"
	"time"
)

const (
	// maxKeys is the maximum number of ordering keys that one claim statement scans. The next claim
	// resumes after the last key scanned.
	maxKeys = 1000
	// fullEvery is the interval between full claims, which consider all due times and expired
	// leases. For rows without an ordering key, the other claims skip due times more than markLag
	// before the newest one seen.
	//
	// This matters when a long transaction keeps the index entries of published rows from being
	// removed. Every claim would otherwise have to scan past all of those entries.
	fullEvery = time.Second
	markLag   = time.Second
	// beforeAnyDue is a time, in microseconds, that is earlier than any valid due time and that
	// every dialect accepts.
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

// scan records the position of earlier claims. It is only a hint. The next full claim finds any
// rows that the position skips, such as rows that were committed late or by another process.
type scan struct {
	topic string // the filter of these claims; empty for none

	mu     sync.Mutex
	cursor string    // the next claim resumes after this ordering key
	mark   int64     // due time of the newest row seen, in microseconds
	full   time.Time // time of the last full claim
	found  int       // number of rows in the last claim, used to preallocate the next result
}

type view struct {
	scan   *scan
	cursor string
	from   int64 // microseconds
	full   bool
	likely int // expected number of rows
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

// appended moves the scan position back, if necessary, so that the next claim includes rows with
// the given due time. A due time of 0 requests a full claim.
func (s *scan) appended(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark = min(s.mark, due)
}
