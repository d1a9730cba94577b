package queue

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// An Engine tracks the rows that it has leased, from the claim until their results are written. It serves one call of
// [Engine.Run] or [Engine.RunOnce]. Its other methods are safe for concurrent use.
type Engine struct {
	cfg           Config
	claimErr      atomic.Pointer[error] // set while every claim fails; see [Engine.ClaimError]
	writeDeadline context.Context       // canceled at the shutdown deadline, to end stuck writes; nil in RunOnce

	mu        sync.Mutex
	leased    map[int64]*Row     // by Seq, kept until their outcome is written
	heldSince map[*Row]time.Time // the rows whose result was [Hold], until the supervisor has decided
	unwritten outcomeBuffer
	completed int64     // the number of deliveries whose result was [Complete]
	renewedAt time.Time // when the leases were last claimed or renewed

	awaitedRows int // the number of deliveries that wait for their result; see [Await]

	// These fields adapt the number of workers; see [Engine.adjustWorkerLimit]. addedWorkers is how many of the
	// optional workers may run. quickSuccesses counts quick, successful deliveries toward adding another.
	addedWorkers, quickSuccesses int
	sawFailedOrSlowCall          bool

	// writeTurn is full during a renewal or a write of outcomes, which lock rows in different orders. It is not a
	// mutex, because waiting for one stops the clock of a test's synctest bubble.
	writeTurn chan struct{}

	outcomesAdded wakeSignal // wakes the goroutine that writes the buffered outcomes
	roomFreed     wakeSignal // signaled when outcomes were written, so fewer rows are leased
	claimNow      wakeSignal // signaled to claim early, such as after a notification
	rowsUnblocked wakeSignal // signaled when a written outcome may have freed an ordering key or a gate's limit
}

// New returns an engine that has not started.
func New(cfg Config) *Engine {
	if cfg.Supervisor == nil {
		cfg.Supervisor = unsupervised{}
	}

	return &Engine{
		cfg:           cfg,
		leased:        map[int64]*Row{},
		heldSince:     map[*Row]time.Time{},
		writeTurn:     make(chan struct{}, 1),
		outcomesAdded: newWakeSignal(),
		roomFreed:     newWakeSignal(),
		claimNow:      newWakeSignal(),
		rowsUnblocked: newWakeSignal(),
	}
}

// leasedUnder returns the row that the engine has leased under l, or nil. It compares the lease token,
// because a released row may already have been claimed again. The caller must hold e.mu.
func (e *Engine) leasedUnder(l Lease) *Row {
	row := e.leased[l.Seq]
	if row == nil || row.Lease != l {
		return nil
	}
	return row
}

// isQueued is [Row.isQueued] for a caller that does not hold e.mu.
func (e *Engine) isQueued(row *Row) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return row.isQueued()
}
