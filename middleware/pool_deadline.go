package middleware

import (
	"errors"
	"sync/atomic"
	"time"
)

var errTooLate = errors.New("the wait for a connection left the handler too little time")

// deadlines keeps a handler from starting if the wait for its transaction has used up the message's
// timeout. Transactions are granted in order, so under a backlog each goes to the message that is
// closest to its deadline. Every handler would time out, and each timeout would count as an attempt.
type deadlines struct {
	longest atomic.Int64 // the longest run of the handler, as a time.Duration
	// overran holds the messages whose handler ran past its deadline. They are never too late, so
	// that a handler that always hangs still uses up its attempts.
	overran failedBefore
}

// tooLate reports whether the wait took more than half of the message's time, and the handler may
// need more than the rest.
func (d *deadlines) tooLate(id string, queued, deadline time.Time) bool {
	left := time.Until(deadline)
	return left < time.Since(queued) && left < 2*time.Duration(d.longest.Load()) && !d.overran.has(id)
}

// record notes a run of the handler that has just ended.
func (d *deadlines) record(id string, began, deadline time.Time) {
	d.overran.note(id, time.Until(deadline) <= 0)
	took := int64(time.Since(began))
	for old := d.longest.Load(); took > old && !d.longest.CompareAndSwap(old, took); {
		old = d.longest.Load()
	}
}
