package delivery

import (
	"sync/atomic"
	"time"
)

// Before an ordered message runs, a query looks for stored messages that it must wait for. Usually there are none. If a
// subscriber has many messages in memory, one query can list what the consumer has stored, and that summary then
// answers the lookups of all those messages.

// Summary lists a consumer's stored messages. A map is nil if there are too many to list.
type Summary struct {
	Keys map[string]bool // the ordering keys that have an unfinished message
	IDs  map[string]bool // the IDs of all stored messages
}

// RulesOut reports whether no stored message has the ID or one of the ordering keys. id may be empty. A false result
// proves nothing, because the summary may be incomplete, so the caller must then query the store.
func (s Summary) RulesOut(id string, keys ...string) bool {
	if s.Keys == nil {
		return false
	}

	for _, key := range keys {
		if s.Keys[key] {
			return false
		}
	}

	if id == "" {
		return true
	}
	return s.IDs != nil && !s.IDs[id]
}

const (
	// minSummaryWait is how long a message must have waited before it reads a Summary. Without a backlog,
	// no other message could use the result.
	minSummaryWait = 5 * time.Millisecond
	// summaryInterval is the shortest time between two reads. summaryBackoff replaces it after a read whose Summary has
	// no Keys, and so can answer no lookup.
	summaryInterval = 50 * time.Millisecond
	summaryBackoff  = time.Second
	// maxSummaryAge is how long a Summary is used. A replay or an Accept stores a message without calling Invalidate,
	// so only this limit makes later lookups see that message.
	maxSummaryAge = 100 * time.Millisecond
)

// Summaries answers the ordering lookups of one handler without a query, while its subscriber has a backlog in memory.
//
// A message must wait for the messages that were stored before it arrived, and for those that the handler
// has stored since. A Summary that was read after both events therefore answers the message's lookup.
// The zero value is ready to use, and is safe for concurrent use.
type Summaries struct {
	invalidations atomic.Uint64 // the number of calls of Invalidate
	lastRead      atomic.Pointer[summaryRead]
	nextReadAt    atomic.Pointer[time.Time] // the earliest time of the next read
}

// summaryRead is a Summary with the time and the value of Summaries.invalidations at which its read began.
type summaryRead struct {
	Summary
	began         time.Time
	invalidations uint64
}

// Invalidate makes the current Summary unusable, including one that is still being read. It must be called before the
// ack or nack of a delivery that may have stored a message. Otherwise the next message could overtake the stored one.
func (s *Summaries) Invalidate() { s.invalidations.Add(1) }

// BeginReadIfDue decides whether the caller, whose message reached the subscriber at the time arrived, must read a new
// Summary. If so, it postpones the next read, and returns a function that the caller must call with the Summary.
// Otherwise it returns nil.
func (s *Summaries) BeginReadIfDue(arrived, now time.Time) (finish func(Summary)) {
	due := s.nextReadAt.Load()
	tooSoon := due != nil && now.Before(*due)
	if tooSoon || now.Sub(arrived) < minSummaryWait {
		return nil
	}

	// Only one of several concurrent callers reads. The long backoff applies unless its result is useful.
	afterBackoff := now.Add(summaryBackoff)
	if !s.nextReadAt.CompareAndSwap(due, &afterBackoff) {
		return nil
	}

	// Load the counter before the caller's query. An Invalidate during that query then makes its result unusable.
	invalidations := s.invalidations.Load()
	return func(summary Summary) {
		s.lastRead.Store(&summaryRead{Summary: summary, began: now, invalidations: invalidations})

		if summary.Keys != nil {
			afterInterval := now.Add(summaryInterval)
			s.nextReadAt.Store(&afterInterval)
		}
	}
}

// RulesOut is like [Summary.RulesOut], for a message that arrived at the given time. It returns false unless the last
// Summary was read after that arrival, is recent, and has not been invalidated.
func (s *Summaries) RulesOut(arrived, now time.Time, id string, keys ...string) bool {
	read := s.lastRead.Load()
	if read == nil {
		return false
	}

	isCurrent := read.began.After(arrived) &&
		now.Sub(read.began) <= maxSummaryAge &&
		read.invalidations == s.invalidations.Load()

	return isCurrent && read.RulesOut(id, keys...)
}
