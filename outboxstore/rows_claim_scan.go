package outboxstore

import (
	"sync"
	"time"
)

const (
	// maxKeys is the maximum number of ordering keys that one claim statement scans. The next claim
	// resumes after the last key scanned.
	maxKeys = 1000
	// fullEvery is the interval between full claims, which search all due times and expired leases.
	// Other claims search rows without an ordering key only from 1 second (markLag) before the
	// latest due time claimed so far. This skips the index entries of published rows, which
	// accumulate while a long transaction prevents their removal.
	fullEvery = time.Second
	markLag   = time.Second
	// sparseFor is how long claims find ordering keys by due time, after a scan of the keys has found
	// that most are not due.
	sparseFor = 10 * time.Second
	// beforeAnyDue is a time, in microseconds, that is earlier than any valid due time and that
	// every dialect accepts.
	beforeAnyDue = -1 << 56
)

// scans records, separately for each topic filter, the index position at which the next claim
// resumes. With a shared position, claiming the rows of one topic would skip the older rows of
// another.
type scans struct {
	mu       sync.Mutex
	byTopic  map[string]*scan
	filtered []*topicScan // one for each TopicFilter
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

// restart makes the next claim of every scan search all rows.
func (s *scans) restart() {
	s.rewind(0)
	for _, scan := range s.topicScans() {
		scan.restart()
	}
}

// rewind calls [scan.appended] for every topic.
func (s *scans) rewind(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scan := range s.byTopic {
		scan.appended(due)
	}
}

// scan records where earlier claims stopped, so that the next claim can resume there instead of
// scanning the index from the start. Resuming can skip rows, such as those committed late or by
// another process. A periodic full claim, which searches all due times, finds them; see
// [fullEvery].
type scan struct {
	topic string // the filter of these claims; empty for none

	mu     sync.Mutex
	cursor string    // the next claim resumes after this ordering key
	mark   int64     // due time of the newest row seen, in microseconds
	full   time.Time // time of the last full claim
	found  int       // number of rows in the last claim, used to preallocate the next result
	keys   keyMark
	keyed  bool // claim_keyless has found a row with an ordering key

	sparseUntil time.Time // see sparseFor
}

type view struct {
	scan   *scan
	cursor string
	from   int64 // microseconds
	full   bool
	likely int  // expected number of rows
	keyed  bool // see [scan]
	sparse bool // find ordering keys by due time first

	keysFrom int64 // see [keyMark]
}

func (s *scan) next() view {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := view{scan: s, cursor: s.cursor, from: s.mark - markLag.Microseconds(), full: s.mark == 0 || time.Since(s.full) >= fullEvery, likely: s.found, keyed: s.keyed}
	v.keysFrom, v.sparse = s.keys.next(), time.Now().Before(s.sparseUntil)
	if v.full {
		v.from = beforeAnyDue
		s.full = time.Now()
	}
	return v
}

func (s *scan) seen(rows []Claimed, stopped string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor = stopped
	s.advance(rows)
}

// seenKeyless records the result of claim_keyless.
func (s *scan) seenKeyless(rows []Claimed, keyed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyed = s.keyed || keyed
	s.advance(rows)
}

// seenByDueTime records the result of claim_due_keys. If that statement has not seen all due rows,
// the next claim starts with the scan of the keys, so that no key is starved.
func (s *scan) seenByDueTime(rows []Claimed, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); !complete {
		s.sparseUntil = time.Time{}
	} else if now.After(s.sparseUntil) {
		s.sparseUntil = now.Add(sparseFor)
	}
	s.advance(rows)
}

func (s *scan) advance(rows []Claimed) {
	s.found = len(rows)
	s.keys.seen(rows)
	for _, c := range rows {
		if c.Envelope.OrderingKey == "" {
			s.mark = max(s.mark, c.Envelope.DueAt.UnixMicro())
		}
	}
}

// scannedAllKeys records the result of a statement that scanned every ordering key without a mark.
// See [keyMark.set] for oldest.
func (s *scan) scannedAllKeys(rows []Claimed, oldest int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys.seen(rows)
	s.keys.set(oldest, fullEvery)
}

// repeatFull makes the next claim search all due rows and expired leases instead of resuming where
// the last claim stopped. It is called when such a full search ended early at its byte limit,
// because a resumed claim would miss the rows that were left over.
func (s *scan) repeatFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = time.Time{}
}

// appended moves the start of the next claim's index scan back, if necessary, so that the claim
// includes rows with the given due time. If due is 0, the claim searches all due rows and expired
// leases.
func (s *scan) appended(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark = min(s.mark, due)
	if due == 0 {
		s.full = time.Time{} // a running claim may still advance the mark
		s.keys.rewind(0)
	}
}
