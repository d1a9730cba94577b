package halfopen

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file limits the wait for a pool's connection. A checkout can hang on a half-open connection, which accepts data
// but never responds, before any [Watch] observes that connection.

// Acquire calls checkOut with a timeout, because a pool may ping or close a half-open connection at checkout. After a
// timeout, it retries until ctx is canceled, because the cause may be a busy pool or a slow connection attempt. Any
// other result of checkOut is returned.
//
// Acquire also records in m since when checkouts have been timing out. If a busy pool cannot explain a timeout, it
// reports a fault, which closes the pool's idle connections.
func Acquire[C any](ctx context.Context, m *Monitor, checkOut func(context.Context) (C, error)) (C, error) {
	// The timeout doubles, so that a connection attempt that is only slow eventually gets enough time.
	timeouts := timeutil.Backoff(2*Interval, 12*Interval)
	for {
		timeout := timeouts.NextBackOff()
		began := time.Now()
		attemptCtx, cancel := context.WithCancel(ctx)

		// The timer cancels the attempt. It fires after half of the timeout, so that waitWhileQueueMoves can observe
		// during the second half whether the pool serves other waiting callers, and extend the timeout if so.
		timer := time.AfterFunc(timeout/2, func() {
			defer cancel()
			m.waitWhileQueueMoves(attemptCtx, timeout/2)
		})

		conn, err := checkOut(attemptCtx)
		timedOut := attemptCtx.Err() != nil // also true if ctx is done
		timer.Stop()
		cancel()

		// The driver's dial copies the deadline of ctx to its socket. The socket can time out just before ctx does, and
		// the error then looks like a connection failure while ctx.Err is still nil. Wait for ctx, so that the caller
		// sees its own timeout. Sleep returns as soon as ctx is done.
		if err != nil && pastDeadline(ctx) {
			timeutil.Sleep(ctx, Interval/5)
		}

		gaveUpWaiting := err != nil && timedOut
		if !gaveUpWaiting {
			// The pool has answered, with a connection or an error, so any period of timed-out checkouts is over.
			m.starvedSince.Store(nil)
			return conn, err
		}

		m.recordCheckoutTimeout(began)
		if ctx.Err() != nil {
			return conn, err
		}

		// If the checkout was not waiting for a busy pool, it has met a half-open connection. The fault is of the kind
		// Instant, because a checkout runs no statement that could be merely slow.
		if m.pool.Available() || errors.Is(err, ErrUnresponsive) {
			m.Report(Instant)
		}
	}
}

// pastDeadline reports whether the clock has reached the deadline of ctx. That can be true while ctx.Err is still nil.
func pastDeadline(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}

// waitWhileQueueMoves delays the timeout of a checkout: it waits for one period, and for further periods while
// the pool's queue moves. A checkout that is canceled and retried would lose its place in that queue.
func (m *Monitor) waitWhileQueueMoves(ctx context.Context, period time.Duration) {
	// This checkout may have left the queue and hang in a ping, while the checkouts of other callers keep the queue
	// moving. The wait therefore needs a limit.
	const maxPeriods = 12
	for range maxPeriods {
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

// recordCheckoutTimeout records that a checkout, which started at began, has timed out. Once checkouts have been timing
// out for defaultCallTimeout, it starts diagnoseStarvation in the background. That detects a pool whose connections are
// all stuck in calls that have no watch, such as connection attempts.
func (m *Monitor) recordCheckoutTimeout(began time.Time) {
	// The pool is called starved while every checkout times out. Only the first timeout sets the start of that period.
	m.starvedSince.CompareAndSwap(nil, &began)
	since := m.starvedSince.Load()
	if since == nil || time.Since(*since) < defaultCallTimeout() { // nil if another goroutine has just ended the period
		return
	}

	// A connection with a watch is in use by the library, and that watch detects its faults. Without a list of
	// transactions, as on MySQL, a stuck pool cannot be told from one that the application's long transactions occupy.
	// In both cases, the pool counts as merely busy.
	if m.watches.Load() > 0 || !m.server.listsTransactions {
		return
	}

	go m.diagnoseStarvation(since)
}

// diagnoseStarvation asks the server whether a long transaction explains why checkouts have been timing out. If one
// does, the pool is only busy, and the period of starvation starts again. Otherwise diagnoseStarvation marks the pool
// as stuck, which fails readiness, and closes the connections whose server process has ended. Without a list of
// sessions, it changes nothing.
//
// since is the value of m.starvedSince that is being judged. [Monitor.Err] reports the pool as stuck only while
// m.stuckSince and m.starvedSince are the same pointer, so the next successful checkout restores readiness.
func (m *Monitor) diagnoseStarvation(since *time.Time) {
	sessions := m.recentServerCheck().sessions
	if sessions == nil {
		return
	}

	for _, s := range sessions {
		if s.Age >= Interval { // a long transaction; the next timeout starts a new period
			m.starvedSince.CompareAndSwap(since, nil)
			return
		}
	}

	m.stuckSince.Store(since)
	m.pool.CloseEnded()
}
