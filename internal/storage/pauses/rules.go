package pauses

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// This file has the rules of a [Table]. A name has at most one pause. A "timed" pause is one with an end.

// isTimed reports whether p has an end.
func isTimed(p inbox.Pause) bool { return !p.Until.IsZero() }

// hasEnded reports whether p has an end that is not after now.
func hasEnded(p inbox.Pause, now time.Time) bool { return isTimed(p) && !p.Until.After(now) }

// outlasts reports whether p ends later than other. A pause without an end outlasts every timed pause.
func outlasts(p, other inbox.Pause) bool {
	if !isTimed(other) {
		return false
	}
	return !isTimed(p) || p.Until.After(other.Until)
}

// combine returns the pause that a name has after a request to pause it, and whether the request has changed it.
// current is the pause in effect. Both it and the result are nil if the name is not paused.
func combine(current *inbox.Pause, requested inbox.Pause, now time.Time) (result *inbox.Pause, changed bool) {
	switch {
	case hasEnded(requested, now):
		return current, false
	case current == nil:
		requested.Since = now
		return &requested, true
	case outlasts(requested, *current):
		requested.Since = current.Since // the name has been paused without interruption
		return &requested, true
	default:
		return current, false
	}
}

// A decision returns the next pause of a name, given the pause that is in effect at now. A nil pause means that the
// name is not paused.
type decision func(current *inbox.Pause, now time.Time) (next *inbox.Pause)

// unchanged is the decision that changes nothing. Applying it only deletes a pause that has ended.
func unchanged(current *inbox.Pause, _ time.Time) *inbox.Pause { return current }

// apply returns the pause that replaces stored, which may be nil or may have ended. If stored does not continue,
// endedSince is the argument for [Table.OnEnd]. Otherwise it is zero.
func (decide decision) apply(stored *inbox.Pause, now time.Time) (next *inbox.Pause, endedSince time.Time) {
	if stored != nil && hasEnded(*stored, now) {
		length := stored.Until.Sub(stored.Since) // the time since the end does not belong to the pause
		return decide(nil, now), now.Add(-length)
	}

	next = decide(stored, now)
	if stored != nil && next == nil {
		return nil, stored.Since
	}
	return next, time.Time{}
}

// cleanPause makes the operator's name and the reason valid text that fits their columns. The limit leaves room for the
// ellipsis that Clean appends to a shortened text.
func cleanPause(p inbox.Pause) inbox.Pause {
	const limit = inbox.MaxID - len("…")
	p.By = inbox.Clean(p.By, limit)
	p.Reason = inbox.Clean(p.Reason, limit)
	return p
}
