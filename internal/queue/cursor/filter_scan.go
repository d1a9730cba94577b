package cursor

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// This file plans the claims of a forwarder with a topic filter. The store calls [FilterScan.BeginClaim] before each claim
// and [FilterScan.Finish] after it. Two things are timed separately:
//
//   - A full claim reads all due times of the rows without an ordering key. Other claims start near the mark, the due
//     time that earlier claims have reached.
//   - A search finds the ordering keys that have a claimable row. The key mark is the row number at which a search
//     begins; see [keyMark].
//
// A cooldown is the wait after a slow search or a slow full claim.

const (
	// cheapSearchLimit is the duration below which a search for ordering keys needs no cooldown.
	cheapSearchLimit = 10 * time.Millisecond
	// maxQueuedKeys limits the memory for queued keys. A search finds the keys that were dropped.
	maxQueuedKeys = MaxSegments * MaxKeys
)

// FilterScan is the scan position of the claims that use one topic filter.
//
// A query for the selected rows may read all excluded rows, and an outage of another forwarder's broker can leave
// many of those. Full claims and searches therefore run less often the longer they take. Between them, a claim reads only these rows:
//
//   - Rows without an ordering key that are due near or after the mark.
//   - The rows of queued ordering keys. A key is queued when a search finds it, and when this
//     process appends or finishes one of its rows.
type FilterScan struct {
	filter     storage.TopicFilter
	encodeOnce sync.Once
	encoded    string // see [FilterScan.Encoded]

	mu                     sync.Mutex
	dueMark                int64           // where the next claim resumes, in microseconds; 0 forces a full claim
	rewoundTo              int64           // the earliest due time passed to Rewind since the last claim began
	nextFullAt             time.Time       // when the next full claim is due
	mayHaveLeftKeylessRows bool            // keyed rows filled the last full claim, so it may have left rows without a key
	searchAt               time.Time       // the time of the last search for ordering keys, unless inCooldown is set
	inCooldown             bool            // searchAt is the end of a cooldown, before which no claim searches
	afterKey               string          // the next search resumes after this key, or at the first key if it is ""
	keyQueue               []string        // ordering keys that the next claims examine without a search
	isQueued               map[string]bool // the keys in keyQueue
	keyMark                keyMark         // lets a search skip old rows; independent of dueMark
	searchesAreSlow        bool            // searches for ordering keys are slow, even with a mark
}

// FilterPosition holds the parameters of one claim with a topic filter.
type FilterPosition struct {
	From     int64    // earliest due time of rows without an ordering key
	Full     bool     // read all due times and expired leases
	Search   bool     // search for ordering keys
	AfterKey string   // that search resumes after this key
	KeysFrom int64    // that search skips the rows below this sequence number; see [keyMark]
	Queued   []string // ordering keys that need no search
}

// FilterResult holds the results of one claim with a topic filter.
type FilterResult struct {
	Rows           []Row
	Filled         bool     // the rows reached a limit of the request
	Clock          int64    // the database's time before a full claim
	FoundKeys      []string // the keys that the search returned
	CanMark        bool     // the dialect's search supports a [keyMark]
	OldestKeyedSeq int64    // the lowest sequence number that the next keyMark must include, or 0 if there is none

	SearchTook, ClaimTook time.Duration // they determine the cooldowns of searches and of full claims
}

// Keys returns the distinct ordering keys whose rows the claim may lease, given those that its search
// has found.
func (p FilterPosition) Keys(found []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(slices.Concat(p.Queued, found), func(key string) bool {
		duplicate := seen[key]
		seen[key] = true
		return duplicate
	})
}

// Selects reports whether the filter selects topic.
//
// The store uses it to rewind only the scans that can claim a newly appended row.
func (s *FilterScan) Selects(topic string) bool { return s.filter.Selects(topic) }

// Encoded returns the filter as a statement's argument. Only the first call runs encode.
func (s *FilterScan) Encoded(encode func(storage.TopicFilter) string) string {
	s.encodeOnce.Do(func() { s.encoded = encode(s.filter) })
	return s.encoded
}

// BeginClaim returns the parameters of the next claim, and removes that claim's keys from the queue. It also begins
// recording the rewinds that happen during the claim. The caller must then call Finish or, if the claim fails,
// Restart, because the removed keys would otherwise be forgotten.
func (s *FilterScan) BeginClaim(now time.Time) FilterPosition {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := FilterPosition{From: s.dueMark - dueMarkLag.Microseconds(), AfterKey: s.afterKey}
	p.Full = s.dueMark == beforeAllRows || !now.Before(s.nextFullAt)
	if p.Full {
		p.From = beforeAnyDue
	}

	s.rewoundTo = math.MaxInt64 // Finish applies the rewinds that happen during this claim

	// Outside a cooldown, searchAt is the time of the last search. A concurrent Finish may have set it after the
	// caller read now, so compare the times only during a cooldown.
	cooledDown := !s.inCooldown || !now.Before(s.searchAt)

	// While the queue has enough work, search only often enough that no key is starved.
	queueIsShort := len(s.keyQueue) < MaxKeys/2
	overdue := now.Sub(s.searchAt) >= FullEvery
	p.Search = cooledDown && (queueIsShort || overdue)
	if p.Search {
		p.KeysFrom = s.keyMark.beginSearch(now)
	}

	n := min(len(s.keyQueue), MaxKeys)
	p.Queued = s.keyQueue[:n:n]
	s.keyQueue = s.keyQueue[n:]

	for _, key := range p.Queued {
		delete(s.isQueued, key)
	}

	return p
}

// Finish records the results of the claim at p, and reports whether another claim would examine other rows.
//
// It moves the mark, schedules the next full claim and search, and queues the keys whose rows may not have fit.
func (s *FilterScan) Finish(p FilterPosition, r FilterResult, now time.Time) (more bool) {
	leasedKeys := map[string]bool{}
	newest := int64(math.MinInt64) // the latest due time of the rows without an ordering key
	for _, row := range r.Rows {
		if row.Key != "" {
			leasedKeys[row.Key] = true
		} else {
			newest = max(newest, row.Due)
		}
	}

	if r.Filled { // the other keys may have rows that did not fit
		otherKeys := slices.DeleteFunc(p.Keys(r.FoundKeys), func(key string) bool { return leasedKeys[key] })
		s.EnqueueKeys(otherKeys)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	foundKeylessRows := newest != math.MinInt64
	needsFullClaim := false
	switch {
	case !p.Full && !r.Filled && s.mayHaveLeftKeylessRows: // there is now room for the rows that the last full claim left
		s.dueMark = beforeAllRows
		needsFullClaim = true

	case !p.Full: // continue after the newest row claimed
		s.dueMark = max(s.dueMark, newest)

	case r.Filled && foundKeylessRows: // resume within the backlog of selected rows
		s.dueMark = newest
		s.nextFullAt = now.Add(FullEvery)
		s.mayHaveLeftKeylessRows = false

	default: // the full claim had room left, or leased only keyed rows, so resume at its start time
		s.nextFullAt = now.Add(max(FullEvery, cooldown(r.ClaimTook)))
		s.dueMark = r.Clock
		s.mayHaveLeftKeylessRows = r.Filled
	}

	s.dueMark = min(s.dueMark, s.rewoundTo) // rows may have been added or released while the claim ran
	s.keyMark.recordHighestClaimed(r.Rows)

	// A search that began or ended in the middle has not covered all keys, so another claim may find more.
	searchWasPartial := false
	if p.Search {
		s.finishSearch(p, r, now)
		searchWasPartial = p.AfterKey != "" || s.afterKey != ""
	}

	return needsFullClaim || len(s.keyQueue) > 0 || searchWasPartial
}

// finishSearch records where and when the next search for ordering keys begins. The caller must hold s.mu.
func (s *FilterScan) finishSearch(p FilterPosition, r FilterResult, now time.Time) {
	s.afterKey = ""
	s.searchAt = now
	s.inCooldown = false

	if len(r.FoundKeys) == MaxKeys { // more keys may follow
		s.afterKey = r.FoundKeys[MaxKeys-1]
		return
	}

	// Only a search that has covered all keys can set a key mark or start a cooldown. This one began in the middle.
	if p.AfterKey != "" {
		return
	}

	setsMark := r.CanMark && p.KeysFrom == NoKeyMark
	if setsMark {
		s.keyMark.set(r.OldestKeyedSeq, now.Add(max(FullEvery, cooldown(r.SearchTook))))
	}

	// A slow search normally starts a cooldown. If this search has just set a key mark, the next one can skip the rows
	// below the mark and may be cheap, so it gets one chance. If searches were already slow with a mark, cool down
	// anyway.
	tookLong := r.SearchTook >= cheapSearchLimit
	markMayHelp := setsMark && s.keyMark.seq > 0 && !s.searchesAreSlow
	s.searchesAreSlow = tookLong && !markMayHelp
	if s.searchesAreSlow {
		s.searchAt = now.Add(cooldown(r.SearchTook))
		s.inCooldown = true
	}
}

// EnqueueKeys makes the next claims examine the given ordering keys. It drops the keys that exceed [maxQueuedKeys].
func (s *FilterScan) EnqueueKeys(keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if !s.isQueued[key] && len(s.keyQueue) < maxQueuedKeys {
			s.keyQueue = append(s.keyQueue, key)
			s.isQueued[key] = true
		}
	}
}

// Rewind makes the next claim include the rows without an ordering key that have the given due
// time. If due is 0, that claim is a full claim, and the key mark is dropped too.
func (s *FilterScan) Rewind(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dueMark = min(s.dueMark, due)
	s.rewoundTo = min(s.rewoundTo, due)
	if due == beforeAllRows {
		s.keyMark.rewind(beforeAllRows)
	}
}

// rewindKeys makes the next search for rows with an ordering key include the sequence number seq; see
// [keyMark.rewind]. It locks s.mu.
//
// [Set.RewindForRelease] calls it for released rows whose topics the scan's filter may select.
func (s *FilterScan) rewindKeys(seq int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyMark.rewind(seq)
}

// Restart makes the next claim a full claim that also searches. It drops both marks, and ends any cooldown by moving
// searchAt into the past. Setting rewoundTo keeps a running claim from restoring dueMark in Finish.
func (s *FilterScan) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dueMark = beforeAllRows
	s.rewoundTo = beforeAllRows
	s.searchAt = time.Time{}
	s.keyMark.rewind(beforeAllRows)
}
