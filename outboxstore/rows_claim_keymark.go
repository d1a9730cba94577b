package outboxstore

import (
	"math"
	"slices"
	"time"
)

const (
	// noKeyMark makes a statement search all sequence numbers.
	noKeyMark = math.MinInt64
	// keyMarkLag is subtracted from a new mark, so that it includes the rows of most transactions
	// that were still open.
	keyMarkLag = 256
)

// keyMark is the sequence number below which claims do not search for ordering keys. A long
// transaction on PostgreSQL keeps the index entries of finished rows, and without a mark, a search
// fetches the table row of each entry.
//
// The mark is only a hint. A claim still starts at the oldest unfinished row of a key, so a row below
// the mark may wait until the mark expires, but is never overtaken.
//
// The lock of the owning scan guards a keyMark.
type keyMark struct {
	seq     int64
	expires time.Time
	rewound int64 // the lowest argument of rewind since the last search without a mark began
	claimed int64 // the highest sequence number in the last nonempty claim
}

// next returns the mark for a search that is about to begin, or noKeyMark.
func (m *keyMark) next() int64 {
	if m.seq > 0 && time.Now().Before(m.expires) {
		return m.seq
	}
	m.seq, m.rewound = 0, math.MaxInt64
	return noKeyMark
}

// seen records the rows of a claim.
func (m *keyMark) seen(rows []Claimed) {
	for i := range rows {
		if seq := rows[i].Lease.Seq; i == 0 || seq > m.claimed {
			m.claimed = seq
		}
	}
}

// set starts a new mark after all keys were searched without one. oldest is the lowest sequence
// number that the mark must include, or 0 if there is none.
func (m *keyMark) set(oldest int64, lifetime time.Duration) {
	if oldest == 0 {
		oldest = m.claimed
	}
	m.seq, m.expires = min(max(oldest, 0)-keyMarkLag, m.rewound), time.Now().Add(lifetime)
}

// rewind makes the next search include the given sequence number. If seq is 0, it drops the mark.
func (m *keyMark) rewind(seq int64) {
	m.seq, m.rewound = min(m.seq, seq), min(m.rewound, seq)
}

// includeAppended makes the next claims find the new rows that have an ordering key, even if their
// transaction took long. Call the returned function after the commit. Scans with a topic filter do
// not need it, because they queue the affected keys.
func (s *scans) includeAppended(results []Result) func() {
	isNew := func(r Result) bool { return r.Outcome == Enqueued && r.Envelope.OrderingKey != "" }
	first := slices.IndexFunc(results, isNew) // sequence numbers follow the order of the envelopes
	if first < 0 {
		return func() {}
	}
	seq := results[first].Seq
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, scan := range s.byTopic {
			scan.mu.Lock()
			scan.keys.rewind(seq)
			scan.mu.Unlock()
		}
	}
}
