// Package cursor records where a store's claims stopped, so that the next claim resumes there instead
// of scanning the indexes from the start.
//
// A [FilterScan] serves the claims with a [storage.TopicFilter], and a [Scan] serves all others, including those of an
// inbox queue for a single topic. A store holds them in a [Set]. Every position is only a hint: a wrong one delays a
// row until the next full claim, but never loses or reorders it.
//
// A mark is such a position: a due time for rows without an ordering key, and a sequence number (see [keyMark]) for
// rows with one. A full claim ignores the due time. To rewind is to move a mark back, so that the next claim includes
// rows that became claimable behind it.
//
// The package does no I/O and reads no clock. Due times are in microseconds, on the database clock.
// Set, Scan and FilterScan are safe for concurrent use.
package cursor

import (
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

const (
	// MaxKeys is the maximum number of ordering keys that one claim statement scans. The next claim
	// resumes after the last key scanned.
	MaxKeys = 1000
	// MaxSegments is the maximum number of statements that one Claim call runs while it finds no
	// rows. Each statement scans the next range of up to [MaxKeys] ordering keys.
	MaxSegments = 5
	// FullEvery is the interval between full claims, which search all due times and expired leases.
	// Other claims search rows without an ordering key only from 1 second (dueMarkLag) before the
	// latest due time claimed so far. This skips the index entries of published rows, which
	// accumulate while a long transaction prevents their removal. Slow full claims run less often; see [Scan.Finish].
	FullEvery = time.Second
	// dueMarkLag is how far before the mark a claim resumes. The overlap finds rows that committed shortly after rows
	// with a later due time were claimed.
	dueMarkLag = time.Second
	// searchCooldownFactor is the cooldown after a search of the whole backlog, as a multiple of the search's
	// duration. It limits such searches to 5% of one connection's time.
	searchCooldownFactor = 20
	// SlowClaim is the duration of a full claim whose cooldown equals [FullEvery].
	SlowClaim = FullEvery / searchCooldownFactor
	// maxSearchCooldown caps that cooldown, because a search can also be slow for unrelated reasons.
	maxSearchCooldown = 10 * time.Second
	// sparseModeDuration is how long claims find ordering keys by due time, after a scan of the keys has found
	// that most are not due.
	sparseModeDuration = 10 * time.Second
	// beforeAnyDue is a time, in microseconds, that is earlier than any valid due time and that
	// every dialect accepts.
	beforeAnyDue = -1 << 56
)

// beforeAllRows is a due time or sequence number before every row. A rewind to it drops the mark, so that the next
// claim searches all rows.
const beforeAllRows = 0

// cooldown returns the wait before the next search of the whole backlog, after one that lasted took.
func cooldown(took time.Duration) time.Duration {
	return min(searchCooldownFactor*took, maxSearchCooldown)
}

// Row describes a claimed row.
type Row struct {
	Seq int64
	Key string // the ordering key, or ""
	Due int64  // the due time, in microseconds
}

// Set records, separately for each topic filter, the index position at which the next claim
// resumes. With a shared position, claiming the rows of one topic would skip the older rows of
// another. The zero value is ready to use.
type Set struct {
	mu       sync.Mutex
	byTopic  map[string]*Scan // see [Set.OfTopic]
	filtered []*FilterScan    // one for each TopicFilter
}

// OfTopic returns the scan of an inbox queue's topic, or of all rows if topic is empty.
//
// It creates the scan on first use.
func (s *Set) OfTopic(topic string) *Scan {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byTopic == nil {
		s.byTopic = map[string]*Scan{}
	}
	if s.byTopic[topic] == nil {
		s.byTopic[topic] = &Scan{}
	}

	return s.byTopic[topic]
}

// OfFilter returns the scan of a topic filter.
//
// It creates the scan on first use, and the set retains it until [Set.Forget].
func (s *Set) OfFilter(filter storage.TopicFilter) *FilterScan {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, scan := range s.filtered {
		if scan.filter == filter {
			return scan
		}
	}

	scan := &FilterScan{filter: filter, isQueued: map[string]bool{}}
	s.filtered = append(s.filtered, scan)
	return scan
}

// Filtered returns the scans of all filters. The caller must not modify the result.
func (s *Set) Filtered() []*FilterScan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.filtered
}

// Restart makes the next claim of every scan search all rows.
func (s *Set) Restart() {
	s.Rewind(beforeAllRows)
	for _, scan := range s.Filtered() {
		scan.Restart()
	}
}

// Rewind calls [Scan.Rewind] for every topic. It does not affect a [FilterScan].
//
// The store calls it when rows become claimable at a due time that the claims may already have passed. A due of 0
// forces a full claim.
func (s *Set) Rewind(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scan := range s.byTopic {
		scan.Rewind(due)
	}
}

// RewindKeys lowers the [keyMark] of every [Scan] to seq. A row gets its sequence number before its transaction
// commits, so a mark can pass the row in the meantime. Claims would then miss the row until the mark expires.
//
// It does not affect a [FilterScan], for which the store queues the keys of new rows instead.
func (s *Set) RewindKeys(seq int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scan := range s.byTopic {
		scan.mu.Lock()
		scan.keyMark.rewind(seq)
		scan.mu.Unlock()
	}
}

// EnqueueKeys makes the next filtered claims examine the given ordering keys without searching for them. The store calls
// it when a row of each key has finished, which unblocks the key's next row. That row can have any topic, so the keys
// are queued for every filter.
func (s *Set) EnqueueKeys(keys []string) {
	if len(keys) == 0 {
		return
	}

	for _, scan := range s.Filtered() {
		scan.EnqueueKeys(keys)
	}
}

// RewindForRelease rewinds the scans that may have passed the rows that a forwarder with the given filter
// has released: every [Scan], and each [FilterScan] that shares a topic with the filter. It leaves the other filters
// alone, so that one broker's failures do not slow down the claims for other brokers.
//
// due and seq are the lowest due time and sequence number of the released rows, or 0 if they are unknown.
func (s *Set) RewindForRelease(filter storage.TopicFilter, due, seq int64) {
	s.Rewind(due)
	s.RewindKeys(seq)

	for _, scan := range s.Filtered() {
		sharesTopics := !scan.filter.Intersect(filter).SelectsNone()
		if sharesTopics {
			scan.Rewind(due)
			scan.rewindKeys(seq)
		}
	}
}

// Forget drops the scan positions of the filters, so that their next claims search all rows. It also
// keeps the filters of past pauses from accumulating.
//
// The store calls it when a pause or resume changes a forwarder's filter. The unfiltered scans are rewound too,
// because the forwarder may return to one whose position is from before the pause.
func (s *Set) Forget(filters ...storage.TopicFilter) {
	s.Rewind(beforeAllRows)

	s.mu.Lock()
	defer s.mu.Unlock()

	// Change a copy, because callers of Filtered read the slice without the lock.
	s.filtered = slices.DeleteFunc(slices.Clone(s.filtered), func(scan *FilterScan) bool {
		return slices.Contains(filters, scan.filter)
	})
}
