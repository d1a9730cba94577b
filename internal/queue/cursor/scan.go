package cursor

import (
	"slices"
	"sync"
	"time"
)

// This file plans the claims without a topic filter. The store calls [Scan.BeginClaim] before a claim, reports the rows
// of each statement to one of the Record methods, and calls [Scan.Finish] at the end.
//
// The mark is the due time near which a claim starts reading the rows without an ordering key. A full claim ignores
// it. Rows with a key are found by scanning the keys in sorted order, with a separate [keyMark].

// Scan records where earlier claims stopped, so that the next claim can resume there instead of
// scanning the index from the start. Resuming can skip rows, such as those committed late or by
// another process. A periodic full claim, which searches all due times, finds them; see
// [FullEvery].
type Scan struct {
	mu           sync.Mutex
	afterKey     string    // the next claim resumes after this ordering key
	dueMark      int64     // due time near which the next claim resumes, in microseconds; 0 forces a full claim
	rewoundTo    int64     // a due time to which [Scan.nextLocked] must rewind the mark again, or 0; see [Scan.Rewind]
	lastFullAt   time.Time // time of the last periodic full claim; if zero, the next claim is one
	lastRowCount int       // rows in the last nonempty claim; see [Position.LastRowCount]
	keyMark      keyMark
	sawKeys      bool // a claim has found a row with an ordering key

	shortcutsSuspended bool      // set by [Scan.SuspendShortcuts] until the next periodic full claim
	sparseUntil        time.Time // until then, claims find ordering keys by due time

	// Slow full claims are postponed until cooldownEnd, but not beyond findingRowsUntil; see [Scan.Finish].
	lastFullDuration              time.Duration // of the last periodic full claim
	cooldownEnd, findingRowsUntil time.Time
}

// Position holds the parameters of one claim without a topic filter.
type Position struct {
	AfterKey          string // the scan of the ordering keys resumes after this key
	From              int64  // earliest due time of rows without an ordering key
	Full              bool   // search all due times and expired leases
	KeysFrom          int64  // the scan of the keys skips the rows below this sequence number; see [keyMark]
	LastRowCount      int    // rows in the last nonempty claim, from which the store chooses statements and buffer sizes
	SawOrderingKeys   bool   // a claim has found a row with an ordering key
	FindKeysByDueTime bool   // find ordering keys by due time first
	// AllowShortcuts allows the statements for a queue without a backlog. They skip expired leases without
	// an ordering key, so a periodic full claim does not use them.
	// They also require a recent scan that has covered all ordering keys.
	AllowShortcuts bool

	isPeriodic bool // the claim is full because [FullEvery] has passed, or because lastFullAt was zero
}

// BeginClaim returns the position of a claim that is about to begin.
//
// It also applies pending rewinds and, if a periodic full claim is due, records that this claim is that one. Call it
// only for a claim that will run.
func (s *Scan) BeginClaim(now time.Time) Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextLocked(now)
}

// BeginThrottledClaim is [Scan.BeginClaim] for the claim of a throttled consumer. Such a claim leaves due rows behind
// and tracks them itself, so it needs the mark only to find rows added since its last search. BeginThrottledClaim
// therefore moves the mark to clock, the database's current time, instead of to the last claimed row.
func (s *Scan) BeginThrottledClaim(now time.Time, clock int64) Position {
	s.mu.Lock()
	defer s.mu.Unlock()

	if clock < s.dueMark { // the clock has gone back, so search all due times
		s.dueMark = beforeAllRows
	}

	p := s.nextLocked(now)
	s.dueMark = clock
	return p
}

// nextLocked implements [Scan.BeginClaim]. The caller must hold s.mu.
func (s *Scan) nextLocked(now time.Time) Position {
	// Repeat the last rewind. A claim that was running during [Scan.Rewind] may have advanced the mark since.
	if s.rewoundTo != 0 {
		s.dueMark = min(s.dueMark, s.rewoundTo)
		s.rewoundTo = 0
	}

	inCooldown := now.Before(s.cooldownEnd) && now.Before(s.findingRowsUntil)
	intervalPassed := now.Sub(s.lastFullAt) >= FullEvery
	periodic := s.lastFullAt.IsZero() || (intervalPassed && !inCooldown)
	if periodic {
		s.lastFullAt = now
		s.shortcutsSuspended = false
		s.keyMark.expiresAt = now // this claim searches the ordering keys without a key mark too
	}

	p := Position{
		AfterKey:          s.afterKey,
		From:              s.dueMark - dueMarkLag.Microseconds(),
		Full:              s.dueMark == beforeAllRows || periodic,
		isPeriodic:        periodic,
		KeysFrom:          s.keyMark.beginSearch(now),
		LastRowCount:      s.lastRowCount,
		SawOrderingKeys:   s.sawKeys,
		FindKeysByDueTime: now.Before(s.sparseUntil),
	}
	if p.Full {
		p.From = beforeAnyDue
	}

	// keyMark.expiresAt is in the future only if a scan has reached the last key since the last periodic full claim.
	coveredAllKeys := now.Before(s.keyMark.expiresAt) && p.AfterKey == "" && !p.FindKeysByDueTime
	hasClaimedRows := s.lastRowCount > 0
	p.AllowShortcuts = !periodic && !s.shortcutsSuspended && hasClaimedRows && coveredAllKeys

	return p
}

// Finish records the duration of the claim at p and whether it found rows, to time the next periodic full claim.
//
// While a long transaction prevents the removal of old index entries, full claims become slower until
// they would leave no time for other claims. After two slow full claims in a row, the next therefore
// waits for a cooldown, but only while claims keep finding rows.
func (s *Scan) Finish(p Position, took time.Duration, found bool, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if found {
		s.findingRowsUntil = now.Add(FullEvery)
	}

	if p.isPeriodic {
		// The shorter of the last two durations counts, so a single slow claim causes no long cooldown.
		s.cooldownEnd = now.Add(cooldown(min(took, s.lastFullDuration)))
		s.lastFullDuration = took
	}
}

// SuspendShortcuts turns off [Position.AllowShortcuts] until the next periodic full claim.
//
// The store calls it when the shortcut that claims a single row has failed because of blocked or scheduled rows. Those
// rows remain, so each further claim would run that statement in vain before the general one.
func (s *Scan) SuspendShortcuts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shortcutsSuspended = true
}

// RecordKeyScan records the result of a scan of the ordering keys. stoppedAtKey is the last key scanned, or "" if
// the scan reached the end.
//
// The next claim resumes after that key, so that every key gets its turn. RecordKeyScan also advances the mark to the
// newest of rows that has no ordering key.
func (s *Scan) RecordKeyScan(rows []Row, stoppedAtKey string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.afterKey = stoppedAtKey
	s.recordClaimedRows(rows)
}

// RecordKeylessClaim records the result of claim_keyless, the statement for a queue without ordering keys.
// keyed is true if that statement has found an unfinished row with a key.
//
// From then on, [Position.SawOrderingKeys] keeps claims from using that statement.
func (s *Scan) RecordKeylessClaim(rows []Row, keyed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sawKeys = s.sawKeys || keyed
	s.recordClaimedRows(rows)
}

// RecordDueKeysClaim records the result of claim_due_keys, the statement that finds ordering keys by due time. complete
// is true if that statement has seen all due rows. Claims then start with it for [sparseModeDuration], which further
// complete claims do not extend. If complete is false, the next claim starts with the scan of the keys, so that no key
// is starved.
func (s *Scan) RecordDueKeysClaim(rows []Row, complete bool, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !complete {
		s.sparseUntil = time.Time{}
	} else if now.After(s.sparseUntil) {
		s.sparseUntil = now.Add(sparseModeDuration)
	}

	s.recordClaimedRows(rows)
}

// RecordUnmarkedKeyScan records the result of a statement that scanned ordering keys without a key mark. See
// [keyMark.recordUnmarkedSearch] for afterKey, stoppedAtKey and oldest. The resulting key mark lasts until the next
// periodic full claim, which expires it in [Scan.nextLocked]. The expiry set here is only an upper limit, which allows
// for the longest cooldown.
func (s *Scan) RecordUnmarkedKeyScan(rows []Row, afterKey, stoppedAtKey string, oldest int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyMark.recordHighestClaimed(rows)
	s.keyMark.recordUnmarkedSearch(afterKey, stoppedAtKey, oldest, now.Add(FullEvery+maxSearchCooldown))
}

// ResumeAfter makes the next claim continue after the rows of a full claim that has reached its row limit.
// Such a claim can find a backlog that is older than the mark. If the mark stayed, the following claims would skip
// the rest of that backlog, and only one batch of it would be published per full claim.
func (s *Scan) ResumeAfter(rows []Row) {
	s.mu.Lock()
	defer s.mu.Unlock()

	firstKeyless := slices.IndexFunc(rows, func(r Row) bool { return r.Key == "" })

	// The mark applies only to rows without an ordering key.
	if firstKeyless < 0 {
		return
	}

	// recordClaimedRows only advances the mark, so first move it back to one of these rows.
	s.dueMark = rows[firstKeyless].Due
	s.recordClaimedRows(rows)
}

// RepeatFull makes the next claim search all due rows and expired leases instead of resuming where
// the last claim stopped. It is called when such a full claim ended early at its byte limit,
// because a resumed claim would miss the rows that were left over.
func (s *Scan) RepeatFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastFullAt = time.Time{}
}

// Rewind moves the start of the next claim's index scan back, if necessary, so that the claim
// includes rows with the given due time. If due is 0, the claim searches all due rows and expired
// leases.
func (s *Scan) Rewind(due int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.dueMark = min(s.dueMark, due)

	// A running claim may advance the mark again when it ends. Remember the rewind, so that [Scan.nextLocked] repeats
	// it.
	if s.rewoundTo == 0 || due < s.rewoundTo {
		s.rewoundTo = due
	}

	if due == beforeAllRows {
		s.lastFullAt = time.Time{} // rewoundTo cannot record 0, so force a full claim this way
		s.keyMark.rewind(beforeAllRows)
	}
}

// recordClaimedRows records the rows of a claim, and moves the mark to the newest of those without an ordering
// key. The caller must hold s.mu.
func (s *Scan) recordClaimedRows(rows []Row) {
	if len(rows) > 0 {
		s.lastRowCount = len(rows)
	}
	s.keyMark.recordHighestClaimed(rows)

	for _, row := range rows {
		if row.Key == "" {
			s.dueMark = max(s.dueMark, row.Due)
		} else {
			s.sawKeys = true
		}
	}
}
