package halfopen

import (
	"maps"
	"time"
)

// call holds the facts about an overdue call, and decides when to end it.
type call struct {
	instant         bool // see [Watch.SetInstant]
	confirmed       bool // see [Monitor.Confirm]; only since this connection's checkout
	waited, timeout time.Duration
	canceledChecks  int // checks since the caller's context was canceled

	responses   int  // checks that the server has answered
	unavailable bool // the server did not answer the latest check
	// candidates holds the sessions that have been busy in every check, or is nil if no check has listed
	// sessions. The call's own session cannot be identified, because poolers hide it.
	candidates   Sessions
	absentChecks int // checks since the last candidate was excluded
}

// observe adds a check. held is the time since the connection's checkout.
func (c *call) observe(s snapshot, held time.Duration) {
	if c.unavailable = !s.responded; s.responded {
		c.responses++
	}
	switch {
	case s.sessions == nil:
	case c.candidates == nil:
		const rounding = 2 * time.Second // MySQL reports whole seconds
		c.candidates = maps.Clone(s.sessions)
		maps.DeleteFunc(c.candidates, func(_ string, age time.Duration) bool { return age > held+rounding })
	default:
		c.candidates.retain(s.sessions)
	}
	if c.candidates != nil && len(c.candidates) == 0 {
		c.absentChecks++
	}
}

// halfOpen reports whether the server works, but not on this call. That takes two checks, because the
// response may have been on its way during the first.
func (c *call) halfOpen() bool {
	switch {
	case c.responses < 2:
		return false
	case c.instant:
		return true
	case c.candidates == nil:
		return c.confirmed
	}
	return c.absentChecks >= 2
}

// expired reports whether to close the socket.
func (c *call) expired() bool {
	const maxCanceledChecks = 6
	switch {
	case c.canceledChecks > 1: // the driver has had an interval to react
		return c.unavailable || c.halfOpen() || c.canceledChecks >= maxCanceledChecks
	case c.confirmed && c.waited >= defaultTimeout(), c.instant, c.waited >= c.timeout:
		return c.halfOpen()
	}
	return false
}
