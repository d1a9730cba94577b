package outboxstore

import (
	"database/sql"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

const (
	// searchRest is the pause after a search of the whole backlog, as a multiple of the search's
	// duration. It limits such searches to 5% of one connection's time.
	searchRest = 20
	// maxSearchRest caps that pause, because a search can also be slow for unrelated reasons.
	maxSearchRest = 10 * time.Second
	// cheapSearch is the duration below which a search for ordering keys needs no pause.
	cheapSearch = 10 * time.Millisecond
	// maxQueuedKeys limits the memory for queued keys. A search finds the keys that were dropped.
	maxQueuedKeys = claimSegments * maxKeys
)

// topicScan is the scan position of the claims that use one topic filter.
//
// A search for selected rows may read all excluded rows, in particular without the indexes of
// migration 5, and an outage of another forwarder's broker can leave many of those. Such searches
// therefore run less often the longer they take.
// Between them, a claim reads only these rows:
//
//   - Rows without an ordering key that became due since the last search.
//   - The rows of queued ordering keys. A key is queued when a search finds it, and when this
//     process appends or finishes one of its rows.
type topicScan struct {
	filter  storage.TopicFilter
	encoded string

	mu       sync.Mutex
	mark     int64     // due time at which the next claim resumes, in microseconds; 0 forces a full claim
	rewound  int64     // the earliest due time passed to rewind since the last claim began
	fullAt   time.Time // when the next claim searches all due times and expired leases
	crowded  bool      // rows with ordering keys filled the last full claim, so it may have left others
	searchAt time.Time // when the next claim searches for ordering keys
	cursor   string    // that search resumes after this key
	queue    []string
	queued   map[string]bool
	keys     keyMark
	slow     bool // searches for ordering keys are slow, even with a mark
}

// topicClaim holds the parameters and results of one claim with a topic filter.
type topicClaim struct {
	filter       string
	from         int64 // earliest due time of rows without an ordering key
	full, search bool
	cursor       string
	keysFrom     int64 // see [keyMark]
	queued       []string

	clock                 int64    // the database's time before a full claim
	found                 []string // the keys that the search returned
	claimed               []Claimed
	canMark               bool          // the dialect's search supports a mark
	oldest                sql.NullInt64 // see [keyMark.set]
	searchTook, claimTook time.Duration
}

// keys returns the distinct ordering keys whose rows c may lease.
func (c *topicClaim) keys() []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(slices.Concat(c.queued, c.found), func(key string) bool {
		duplicate := seen[key]
		seen[key] = true
		return duplicate
	})
}

func (s *scans) ofFilter(filter storage.TopicFilter) *topicScan {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scan := range s.filtered {
		if scan.filter == filter {
			return scan
		}
	}
	scan := &topicScan{filter: filter, encoded: encodeFilter(filter), queued: map[string]bool{}}
	s.filtered = append(s.filtered, scan)
	return scan
}

// forget drops the scan positions of the filters, so that their next claims search all rows. It also
// keeps the filters of past pauses from accumulating.
func (s *scans) forget(filters ...storage.TopicFilter) {
	s.rewind(0)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filtered = slices.DeleteFunc(slices.Clone(s.filtered), func(scan *topicScan) bool { return slices.Contains(filters, scan.filter) })
}

// topicScans returns the scans of all filters. The caller must not modify the result.
func (s *scans) topicScans() []*topicScan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.filtered
}

// next returns the parameters of the next claim, and removes its keys from the queue.
func (s *topicScan) next() *topicClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	c := &topicClaim{filter: s.encoded, from: s.mark - markLag.Microseconds(), cursor: s.cursor}
	if c.full = s.mark == 0 || !now.Before(s.fullAt); c.full {
		c.from = beforeAnyDue
	}
	s.rewound = math.MaxInt64
	// While the queue has enough work, search only often enough that no key is starved.
	c.search = !now.Before(s.searchAt) && (len(s.queue) < maxKeys/2 || now.Sub(s.searchAt) >= fullEvery)
	if c.search {
		c.keysFrom = s.keys.next()
	}
	n := min(len(s.queue), maxKeys)
	c.queued, s.queue = s.queue[:n:n], s.queue[n:]
	for _, key := range c.queued {
		delete(s.queued, key)
	}
	return c
}

// finish records the results of c, and reports whether another claim would examine other rows.
func (s *topicScan) finish(c *topicClaim, request ClaimRequest) (more bool) {
	filled, leased, newest := request.filledBy(c.claimed), map[string]bool{}, int64(math.MinInt64)
	for _, row := range c.claimed {
		if key := row.Envelope.OrderingKey; key != "" {
			leased[key] = true
		} else {
			newest = max(newest, row.Envelope.DueAt.UnixMicro())
		}
	}
	if filled { // the other keys may have rows that did not fit
		s.enqueue(slices.DeleteFunc(c.keys(), func(key string) bool { return leased[key] }))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	rest := func(took time.Duration) time.Duration { return min(searchRest*took, maxSearchRest) }
	switch {
	case !c.full && !filled && s.crowded: // there is now room for the rows that were left
		s.mark, more = 0, true
	case !c.full:
		s.mark = max(s.mark, newest)
	case filled && newest != math.MinInt64: // resume within the backlog of selected rows
		s.mark, s.fullAt, s.crowded = newest, now.Add(fullEvery), false
	default:
		s.mark, s.fullAt, s.crowded = c.clock, now.Add(max(fullEvery, rest(c.claimTook))), filled
	}
	s.mark = min(s.mark, s.rewound)
	s.keys.seen(c.claimed)
	if c.search {
		s.cursor, s.searchAt = "", now
		if len(c.found) == maxKeys {
			s.cursor = c.found[maxKeys-1]
		} else if c.cursor == "" {
			slow, marks := c.searchTook >= cheapSearch, c.canMark && c.keysFrom == noKeyMark
			if marks {
				s.keys.set(c.oldest.Int64, max(fullEvery, rest(c.searchTook)))
			}
			// A new mark may make the next search cheap, so pause only if that has failed before.
			if s.slow = slow && (s.slow || !marks || s.keys.seq <= 0); s.slow {
				s.searchAt = now.Add(rest(c.searchTook))
			}
		}
	}
	return more || len(s.queue) > 0 || c.search && (c.cursor != "" || s.cursor != "")
}

// enqueue makes the next claims examine the given ordering keys.
func (s *topicScan) enqueue(keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if !s.queued[key] && len(s.queue) < maxQueuedKeys {
			s.queue, s.queued[key] = append(s.queue, key), true
		}
	}
}

// rewind makes the next claim include the rows without an ordering key that have the given due
// time. If due is 0, that claim searches all due times and expired leases.
func (s *topicScan) rewind(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark, s.rewound = min(s.mark, due), min(s.rewound, due)
	if due == 0 {
		s.keys.rewind(0)
	}
}

// restart makes the next claim search all rows.
func (s *topicScan) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark, s.rewound, s.searchAt = 0, 0, time.Time{}
	s.keys.rewind(0)
}

// afterAppend returns the functions that make filtered claims find the appended envelopes. Call
// them after the commit. earliest is their earliest due time.
func (s *scans) afterAppend(envelopes []Envelope, earliest int64) (updates []func()) {
	for _, scan := range s.topicScans() {
		var keys []string
		unkeyed := false
		for i := range envelopes {
			switch e := &envelopes[i]; {
			case !scan.filter.Selects(e.Topic):
			case e.OrderingKey == "":
				unkeyed = true
			default:
				keys = append(keys, e.OrderingKey)
			}
		}
		if unkeyed {
			updates = append(updates, func() { scan.rewind(earliest) })
		}
		if len(keys) > 0 {
			updates = append(updates, func() { scan.enqueue(keys) })
		}
	}
	return updates
}

// enqueue queues the ordering keys for every filter, because the next row of a key can
// have any topic.
func (s *scans) enqueue(keys []string) {
	if len(keys) > 0 {
		for _, scan := range s.topicScans() {
			scan.enqueue(keys)
		}
	}
}

// released rewinds the scans that may have passed the rows that a forwarder with the given filter
// has released. It leaves the scans of unrelated topics alone, so that one broker's failures do not
// slow down the claims for the others.
func (s *scans) released(filter storage.TopicFilter) {
	s.rewind(0)
	for _, scan := range s.topicScans() {
		if !scan.filter.And(filter).None() {
			scan.rewind(0)
		}
	}
}
