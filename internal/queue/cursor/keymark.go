package cursor

import (
	"math"
	"time"
)

const (
	// NoKeyMark makes a statement search all sequence numbers. It is not MinInt64, which overflows
	// if a driver writes it into $1::bigint, because the cast binds before the sign.
	NoKeyMark = -math.MaxInt64
	// keyMarkLag is subtracted from a new mark. A search cannot see the rows of open transactions, which may have
	// lower sequence numbers than the rows that it finds. The margin includes most of those rows.
	keyMarkLag = 256
)

// keyMark is the sequence number below which claims do not search for ordering keys. A long
// transaction on PostgreSQL keeps the index entries of finished rows, and without a mark, a search
// fetches the table row of each entry.
//
// The mark is only a hint. A claim still starts at the oldest unfinished row of a key, so a row below
// the mark may wait until the mark expires, but is never overtaken.
//
// A keyMark belongs to a [Scan] or a [FilterScan], whose mutex guards it.
type keyMark struct {
	seq            int64     // the mark; there is none unless it is positive
	expiresAt      time.Time // from then on, searches ignore seq, and so find any row below it
	rewoundTo      int64     // the lowest argument of rewind since the last search without a mark began
	highestClaimed int64     // the highest sequence number in the last nonempty claim
	stoppedAtKey   string    // the key at which an unfinished search without a mark has stopped, or ""
}

// beginSearch returns the mark for a search that is about to begin. If the mark has expired, it drops the mark and
// returns NoKeyMark. That search reads all sequence numbers, and its result sets the next mark.
func (m *keyMark) beginSearch(now time.Time) int64 {
	if m.seq > 0 && now.Before(m.expiresAt) {
		return m.seq
	}

	// A search without a mark will set the next one. If it starts at the first key, it sees the rows of all earlier
	// rewinds, so those can be forgotten. If it continues an earlier search, rewoundTo must stay: it also holds the
	// oldest row of the keys that were already searched.
	m.seq = 0
	if m.stoppedAtKey == "" {
		m.rewoundTo = math.MaxInt64
	}
	return NoKeyMark
}

// recordHighestClaimed records the highest sequence number among the rows of a claim. [keyMark.set] places the mark
// near it if no unfinished row has an ordering key. An empty claim changes nothing.
func (m *keyMark) recordHighestClaimed(rows []Row) {
	for i := range rows {
		if seq := rows[i].Seq; i == 0 || seq > m.highestClaimed {
			m.highestClaimed = seq
		}
	}
}

// set starts a new mark after all keys were searched without one. oldest is the lowest sequence
// number that the mark must include, or 0 if there is none.
func (m *keyMark) set(oldest int64, expires time.Time) {
	if oldest == 0 { // no unfinished row has an ordering key, so place the mark near the latest claim
		oldest = m.highestClaimed
	}

	// The search may have missed the rows of a rewind that happened while it ran, so the mark must not exceed
	// m.rewoundTo. If the result is not positive, there is no mark.
	m.seq = min(max(oldest, 0)-keyMarkLag, m.rewoundTo)
	m.expiresAt = expires
}

// recordUnmarkedSearch records a search without a mark. The search began behind afterKey, or at the first
// key if that is "". It ended at stoppedAtKey, or at the last key if that is "". oldest is the lowest sequence
// number of the unfinished rows that it found, or 0.
//
// A mark is valid only when all keys have been searched, but a claim stops early while the queue has a backlog.
// Consecutive searches therefore count together, and the one that reaches the last key sets the mark.
func (m *keyMark) recordUnmarkedSearch(afterKey, stoppedAtKey string, oldest int64, expires time.Time) {
	consecutive := afterKey == "" || afterKey == m.stoppedAtKey
	m.stoppedAtKey = ""
	if !consecutive { // keys were skipped, so their oldest row is unknown
		return
	}

	reachedLastKey := stoppedAtKey == ""
	if reachedLastKey {
		m.set(oldest, expires)

		// The new mark includes the earlier rewinds. They are forgotten here, because the same claim may start again at
		// the first key without another call of beginSearch.
		m.rewoundTo = math.MaxInt64
		return
	}

	// Save the oldest row so far in m.rewoundTo, so that the search that reaches the last key sets no mark above it.
	// Skip that if a mark exists. The claim has then reached the last key, set the mark, and started again at the first
	// key to fill up.
	if m.seq <= 0 {
		m.rewind(max(oldest, 0) - keyMarkLag)
		m.stoppedAtKey = stoppedAtKey
	}
}

// rewind makes the next search include the given sequence number. If seq is 0, it drops the mark.
//
// It also remembers seq, so that a search that is already running cannot set a mark above it.
func (m *keyMark) rewind(seq int64) {
	m.seq = min(m.seq, seq)
	m.rewoundTo = min(m.rewoundTo, seq)
}
