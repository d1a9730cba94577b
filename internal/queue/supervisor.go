package queue

import (
	"math"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// This file is the engine's side of a destination that can fail as a whole, or for some topics: the questions that the
// engine asks it, and the methods with which it acts on the leased rows.

// A Supervisor decides when an engine must spare its destination. It must be safe for concurrent use.
//
// The engine never holds its lock when it calls a supervisor, a destination or a source. They may therefore call the
// engine's methods, even while they hold a lock of their own.
type Supervisor interface {
	// LimitClaim is called before each claim of [Engine.Run]. If wait is positive, the engine does not claim, and asks
	// again after that time. If probes is positive, it claims only that many rows, to test the destination.
	LimitClaim() (probes int, wait time.Duration)

	// IsDown reports whether the engine must release its queued rows instead of delivering them.
	IsDown() bool

	// Admit is called just before a row's delivery. If it returns false, the engine releases the row's lane, and the
	// row is due again after delay.
	Admit(row *Row) (delay time.Duration, admitted bool)

	// Penalty is positive for a row that may itself take the destination down. Such rows are delivered last.
	Penalty(row *Row) int

	// DecideHeld must reject or release every row whose result was [Hold]. It is called when no row is left to deliver,
	// or when a row has been held for [Config.Timeout].
	DecideHeld()

	// AbandonHeld must release every row whose result was [Hold]. It is called when the engine stops.
	AbandonHeld()
}

// unsupervised is the supervisor of a destination that takes every row.
type unsupervised struct{}

func (unsupervised) LimitClaim() (int, time.Duration) { return 0, 0 }
func (unsupervised) IsDown() bool                     { return false }
func (unsupervised) Admit(*Row) (time.Duration, bool) { return noDelay, true }
func (unsupervised) Penalty(*Row) int                 { return 0 }
func (unsupervised) DecideHeld()                      {}
func (unsupervised) AbandonHeld()                     {}

// hold keeps a row and the rest of its lane leased, but undelivered. The caller must hold e.mu.
func (e *Engine) hold(row *Row) {
	// The supervisor learns of the failure before the engine does, and may already have rejected or released the row.
	if row.doNotDeliver {
		return
	}

	for _, blocked := range row.lane {
		blocked.doNotDeliver = true
	}
	e.heldSince[row] = time.Now()
}

// hasOverdueHold reports whether a row has been held for longer than Timeout.
func (e *Engine) hasOverdueHold() bool {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, since := range e.heldSince {
		if time.Since(since) > e.cfg.Timeout {
			return true
		}
	}
	return false
}

// RejectHeld counts err as a failure of a row whose result is [Hold]. Its delivery need not have returned yet.
func (e *Engine) RejectHeld(row *Row, err error, policy RetryPolicy) {
	e.mu.Lock()
	defer e.mu.Unlock()

	delete(e.heldSince, row)
	e.reject(row, err, policy)
}

// ReleaseHeld releases a row whose result is [Hold]. Its delivery need not have returned yet. See [Release] for delay
// and reason.
func (e *Engine) ReleaseHeld(row *Row, delay time.Duration, reason string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	delete(e.heldSince, row)
	e.giveBack(row, delay, reason)
}

// CompletedSinceClaim reports whether the engine has completed any row since it claimed this one.
func (e *Engine) CompletedSinceClaim(row *Row) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.completed > row.completedAtClaim
}

// Withdraw releases the queued rows that match, and the later rows of their ordering keys. It undoes the attempts that
// their claims have counted. match must not call the engine.
func (e *Engine) Withdraw(match func(*Row) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	// A later row of a key may not match, but must not overtake the withdrawn row. The first loop therefore finds the
	// lowest matching Seq of each key, and the second also releases the rows after it.
	firstMatches := map[string]int64{}
	firstMatchOfKey := func(row *Row) int64 {
		if seq, found := firstMatches[row.Envelope.OrderingKey]; found {
			return seq
		}
		return math.MaxInt64
	}

	for seq, row := range e.leased {
		if key := row.Envelope.OrderingKey; key != "" && row.isQueued() && match(row) {
			firstMatches[key] = min(firstMatchOfKey(row), seq)
		}
	}

	for seq, row := range e.leased {
		followsMatch := seq > firstMatchOfKey(row)
		if row.isQueued() && (match(row) || followsMatch) {
			row.doNotDeliver = true
			row.withdrawn = true
			e.buffer(Release{Lease: row.Lease, Options: storage.ReleaseOptions{UndoAttempt: true}})
		}
	}
}

// ReleaseUnwanted releases a row that the source has leased, but has left out of the result of its Claim.
func (e *Engine) ReleaseUnwanted(release Release) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.buffer(release)
}

// HasLeases reports whether the engine has leased any row whose result is not written yet.
func (e *Engine) HasLeases() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.leased) > 0
}

// OrderingKeys returns the ordering keys of those leased rows that have one.
func (e *Engine) OrderingKeys(leases []Lease) (keys []string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, l := range leases {
		if row := e.leased[l.Seq]; row != nil && row.Envelope.OrderingKey != "" {
			keys = append(keys, row.Envelope.OrderingKey)
		}
	}
	return keys
}

// OldestDelivery returns when the oldest running call of the destination began, or the current time if there is none.
func (e *Engine) OldestDelivery() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()

	oldest := time.Now()
	for _, row := range e.leased {
		if row.isInCall() && row.deliveringSince.Before(oldest) {
			oldest = row.deliveringSince
		}
	}
	return oldest
}
