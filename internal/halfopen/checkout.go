package halfopen

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
)

// This file limits the wait for a pool's connection. A checkout can hang on a half-open connection, which accepts data
// but never responds, before any [Watch] observes that connection.

// Acquire calls checkOut with a timeout, because a pool may ping or close a half-open connection at
// checkout. It retries until ctx is canceled, because the cause may be a busy pool or a slow connection attempt.
func Acquire[C any](ctx context.Context, m *Monitor, checkOut func(context.Context) (C, error)) (C, error) {
	// The timeout doubles, so that a connection attempt that is only slow eventually gets enough time.
	for timeout := 2 * Interval; ; timeout = min(2*timeout, 12*Interval) {
		began := time.Now()
		limited, cancel := context.WithCancel(ctx)

		// The second half of the timeout is spent in awaitStandstill, which extends it while the pool's queue moves.
		timer := time.AfterFunc(timeout/2, func() {
			defer cancel()
			m.awaitStandstill(limited, timeout/2)
		})

		conn, err := checkOut(limited)
		timedOut := limited.Err() != nil
		timer.Stop()
		cancel()

		// A dial sets the deadline of ctx on its socket, and can time out before the timer of ctx fires. Wait for that
		// timer, so that the caller sees its own timeout instead of a connection failure.
		if err != nil && pastDeadline(ctx) {
			timeutil.Sleep(ctx, Interval/5) // a dial can time out before the context's timer fires
		}

		gaveUpWaiting := err != nil && timedOut
		if !gaveUpWaiting {
			m.starvedSince.Store(nil)
			return conn, err
		}

		m.noteStarved(began)
		if ctx.Err() != nil {
			return conn, err
		}
		if m.pool.Available() || errors.Is(err, ErrUnresponsive) { // the call was not waiting for a busy pool
			m.Report(Instant)
		}
	}
}

func pastDeadline(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}

// awaitStandstill delays the timeout of a checkout: it waits for one period, and for further periods while
// the pool's queue moves. A checkout that is canceled and retried would lose its place in that queue.
func (m *Monitor) awaitStandstill(ctx context.Context, period time.Duration) {
	for range 12 { // limited, because the checkout may be in a ping instead of the queue
		before := m.pool.Served()
		if !timeutil.Sleep(ctx, period) {
			return
		}

		queueIsMoving := m.pool.Served() != before && !m.pool.Available()
		if !queueIsMoving {
			return
		}
	}
}

var errStarved = errors.New("uow: the pool has no free connection, although the server has no long transaction; " +
	"check for stuck queries on the pool, and set connect_timeout in the connection string")

// noteStarved records a checkout that timed out. It detects a pool whose connections are all stuck in calls that
// have no watch, such as connection attempts. Long transactions, such as joined ones, make a pool only busy.
func (m *Monitor) noteStarved(began time.Time) {
	// The pool is called starved while every checkout times out. Only the first timeout sets the start of that period.
	m.starvedSince.CompareAndSwap(nil, &began)
	since := m.starvedSince.Load()
	if since == nil || time.Since(*since) < defaultTimeout() {
		return
	}

	// The pool may only be busy if the library holds connections, or if the server cannot show long transactions.
	if m.watches.Load() > 0 || !m.server.listsTransactions {
		return
	}

	go m.judgeStarvation(since)
}

// judgeStarvation asks the server whether a long transaction explains why checkouts have been timing out.
// If none does, it marks the pool as stuck, which fails readiness.
//
// since is the value of m.starvedSince that is being judged. [Monitor.Err] compares the pointers, so the verdict
// lapses as soon as a checkout succeeds.
func (m *Monitor) judgeStarvation(since *time.Time) {
	sessions := m.snapshot().sessions
	if sessions == nil {
		return
	}

	for _, s := range sessions {
		if s.Age >= Interval {
			m.starvedSince.CompareAndSwap(since, nil)
			return
		}
	}

	m.stuckSince.Store(since)
	m.pool.CloseEnded()
}
