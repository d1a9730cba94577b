package halfopen

import (
	"maps"
	"time"
)

// This file decides whether a call that has had no response is only slow, or is on a half-open connection.
// While the call waits, its [Watch] checks the server once per [Interval], and passes each result to addCheck.

// Kind describes what is known about the calls on a connection, and so how much evidence proves it half open. A
// half-open connection accepts statements, but never responds. Finding one is called a fault.
type Kind int32

const (
	// Opaque calls are the application's statements on MySQL and with pgxpool. MySQL hides a session while it
	// runs another user's trigger or procedure, and a [SocketConn] can report a wait that does not exist.
	Opaque Kind = iota
	// Listed calls appear in the server's list of sessions while they run.
	Listed
	// Instant calls, such as BEGIN, are answered immediately.
	Instant
)

// overdueCall holds the facts about an overdue call, and decides when to end it.
type overdueCall struct {
	kind              Kind
	poolHadFault      bool          // a connection of the pool was found half open after this connection's checkout
	waited, timeout   time.Duration // the time without a response so far, and its limit once the call is half open
	checksSinceCancel int           // checks since the caller's context was canceled

	answeredChecks    int
	serverUnavailable bool // the server did not answer the latest check
	// candidates holds the sessions that every check has listed, or is nil if there was no list. The
	// call's own session cannot be identified, because poolers hide it.
	candidates              Sessions
	checksWithoutCall       int // consecutive lists in which no session could be running the call
	checksWithoutCandidates int // lists after which no candidate was left
}

// addCheck adds the result of a check. It narrows down the sessions that could be running the call.
// sinceCheckout is the time since the connection's checkout.
func (c *overdueCall) addCheck(s serverCheck, sinceCheckout time.Duration) {
	c.serverUnavailable = !s.responded
	if s.responded {
		c.answeredChecks++
	}

	if s.sessions == nil {
		return
	}

	if c.candidates == nil {
		// The first list supplies the candidates. A transaction or statement that began before the checkout cannot be
		// the call's.
		const rounding = 2 * time.Second // MySQL reports whole seconds
		c.candidates = maps.Clone(s.sessions)
		maps.DeleteFunc(c.candidates, func(_ string, s Session) bool { return s.Age > sinceCheckout+rounding })
	} else {
		// A session that runs the call appears in every list, so one that is missing from this list is ruled out.
		c.candidates.intersectWith(s.sessions)
	}

	// Count this list as one without the call. The loop below resets the count if a candidate may be running it.
	c.checksWithoutCall++
	if len(c.candidates) == 0 {
		c.checksWithoutCandidates++
	}

	// An Opaque call can be running although no session shows it as running. Any remaining candidate therefore counts
	// as running it, unless another connection of the pool has been found half open.
	anyCandidateCounts := c.kind == Opaque && !c.poolHadFault
	for _, s := range c.candidates {
		if s.Running || anyCandidateCounts {
			c.checksWithoutCall = 0
		}
	}
}

// isHalfOpen reports whether the server works, but not on this call. That takes two checks, because the response may
// have been on its way during the first.
func (c *overdueCall) isHalfOpen() bool {
	const requiredChecks = 2

	switch {
	case c.answeredChecks < requiredChecks:
		return false
	case c.kind == Instant:
		return true
	case c.candidates == nil: // without a list of sessions, only another connection's fault is evidence
		return c.poolHadFault
	}

	return c.checksWithoutCall >= requiredChecks
}

// isHalfOpenOnOwnEvidence reports whether the call would be judged half open even without poolHadFault. Only such a
// call is reported to the monitor as a fault. Otherwise a slow call that was judged by an earlier fault would count as
// a new fault, by which the next slow call would be judged, and so on indefinitely.
func (c *overdueCall) isHalfOpenOnOwnEvidence() bool {
	alone := *c
	alone.poolHadFault = false

	// addCheck may have counted checksWithoutCall under poolHadFault. Without that fault, only checks that left no
	// candidate count.
	if c.kind == Opaque {
		alone.checksWithoutCall = c.checksWithoutCandidates
	}
	return alone.isHalfOpen()
}

// failsReadiness reports whether the router's readiness check must fail because of this call. It must if the call is
// half open. It must also if the call may be waiting for the locks of a half-open transaction, which the server keeps
// open. The signs of that are a candidate that waits for a lock, a fault on another connection, and a long wait.
func (c *overdueCall) failsReadiness() bool {
	for _, s := range c.candidates {
		if s.Locked && c.poolHadFault && c.waited >= defaultCallTimeout() {
			return true
		}
	}
	return c.isHalfOpen()
}

// mustCloseSocket reports whether to close the socket. Normally that requires a half-open connection and, unless the
// call is Instant, the end of its timeout.
//
// If the caller has canceled its context and the driver ignores that, no result is wanted any longer. The socket is
// then closed as soon as the server is unavailable or the connection is half open. On a working connection, it is
// closed after maxCanceledChecks, which take about 30 seconds.
func (c *overdueCall) mustCloseSocket() bool {
	const maxCanceledChecks = 6
	driverIgnoresCancel := c.checksSinceCancel > 1 // the driver has had an interval to react
	if driverIgnoresCancel {
		return c.serverUnavailable || c.isHalfOpen() || c.checksSinceCancel >= maxCanceledChecks
	}
	return c.isHalfOpen() && (c.kind == Instant || c.waited >= c.timeout)
}
