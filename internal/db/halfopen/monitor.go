// Package halfopen ends waits on half-open database connections, which accept statements but never
// respond. A failover behind a proxy can leave a whole pool in that state.
//
// A plain timeout cannot distinguish such a connection from a slow statement, and most drivers cannot
// interrupt COMMIT. So when a response is overdue, a [Watch] asks the server over a new connection
// whether it is still working. If it is not, the watch closes the socket. The caller then sees an
// ordinary lost connection.
//
// This covers the library's queries and every statement in a transaction that a unit of work begins,
// on PostgreSQL, MySQL and MariaDB. While a response is more than 5 s overdue, the server's sessions
// are listed every 5 s. If the server responds but is not running the call:
//   - After about 10 s, the pool's idle connections are closed, and readiness fails until the call
//     ends. A checkout is retried, later if pgxpool has a queue. So is BEGIN, except with pgxpool.
//   - After about 30 s, any other call fails. That time doubles for an hour after each failure,
//     unless a checkout or BEGIN has also gone unanswered.
//
// If the list of sessions is inconclusive, a call fails only after a call on a second connection has
// also gone unanswered. This applies to Galera, multi-primary Group Replication and standbys, and can
// apply to [Opaque] calls. A call that fails in this way does not count as the second call for others.
//
// With database/sql, a slow statement is interrupted about 30 s after the transaction's context is
// canceled.
//
// With lib/pq, a prepared query outside a transaction is canceled after 10 s and repeated once. Its
// connection can stay in use until the proxy closes it. Pool.CloseEnded frees such connections sooner,
// and also closes connections to another server. It cannot do so behind a pooler, or while the
// connection's server process lives. PostgreSQL's idle_session_timeout ends such a process.
package halfopen

import (
	"context"
	"database/sql/driver"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Interval is the time between two checks of an overdue call. The other durations are multiples of it.
// Only tests change it.
var Interval = 5 * time.Second

// ErrUnresponsive is the error of a call on a half-open connection.
var ErrUnresponsive = fmt.Errorf("uow: a database connection stopped responding: %w", driver.ErrBadConn)

// Pool is the part of a connection pool that a [Monitor] uses.
type Pool interface {
	// Available reports whether a checkout would have no reason to wait. A checkout that times out anyway has met a
	// half-open connection.
	Available() bool

	// Served returns the number of checkouts so far, or 0 if the pool does not serve them in order. While it grows,
	// [Acquire] lets a waiting checkout keep its place in the queue.
	Served() int64
	// CloseEnded closes the connections whose server process has ended. lib/pq would otherwise hold them permanently.
	CloseEnded()
	// DiscardIdle closes the idle connections.
	DiscardIdle()
	// Direct calls use with a temporary connection outside the pool.
	Direct(ctx context.Context, use func(Query) error) error
}

// Monitored is implemented by the driver adapters.
type Monitored interface {
	// Monitor returns the pool's monitor, or nil if it has none.
	Monitor() *Monitor
}

// Monitor holds the state that the watches of one pool share. A fault is a connection that was found half open. The
// pool is starved while every checkout times out, and stuck if the server's sessions do not explain that.
type Monitor struct {
	pool             Pool
	server           Server
	blockedCalls     atomic.Int32              // calls that are waiting on a half-open connection
	watches          atomic.Int32              // connections that have a watch
	starvedSince     atomic.Pointer[time.Time] // since when every checkout has timed out, or nil
	stuckSince       atomic.Pointer[time.Time] // the value of starvedSince when the pool was found stuck
	isDiscardingIdle atomic.Bool               // Report is closing the idle connections

	checkMu     sync.Mutex // guards latestCheck, and is held during its query
	latestCheck serverCheck

	mu               sync.Mutex
	lastFault        time.Time     // when a connection was last found half open
	lastInstantFault time.Time     // the same, but only for Instant calls, which cannot be merely slow
	extendedTimeout  time.Duration // replaces the default timeout until extendedUntil
	extendedUntil    time.Time
}

// NewMonitor returns a monitor for pool. It starts no goroutine.
func NewMonitor(pool Pool, server Server) *Monitor {
	return &Monitor{pool: pool, server: server}
}

// Err returns an error while connections that do not respond block work. m may be nil.
//
// The router's readiness check fails with that error.
func (m *Monitor) Err() error {
	if m == nil {
		return nil
	}
	if m.blockedCalls.Load() > 0 {
		return ErrUnresponsive
	}

	// The pointers are equal only if the pool was judged stuck during the current period of timed-out checkouts.
	if since := m.starvedSince.Load(); since != nil && since == m.stuckSince.Load() {
		return errStarved
	}

	return nil
}

// Report records a fault: a connection was found half open during a call of the given kind. The watches of other
// connections then need less evidence. Report closes the idle connections, which probably share the fault and would
// each cost another timeout. It blocks briefly, so that the caller's retry does not take one of them.
func (m *Monitor) Report(kind Kind) {
	now := time.Now()
	m.mu.Lock()
	m.lastFault = now

	// An Instant call cannot be a slow statement, so the fault is certain. The timeout was extended only in case an
	// earlier call was slow, so end that extension. CloseEnded queries the server, and so runs in the background.
	if kind == Instant {
		m.lastInstantFault = now
		m.extendedUntil = now
		go m.pool.CloseEnded()
	}
	m.mu.Unlock()

	// Many watches can report the same failover, and one running DiscardIdle serves them all.
	if m.isDiscardingIdle.CompareAndSwap(false, true) {
		// Discard in the background, because database/sql may be holding the pool's lock in a call on
		// a half-open connection.
		go func() {
			m.pool.DiscardIdle()
			m.isDiscardingIdle.Store(false)
		}()
	}

	time.Sleep(Interval / 10) // keeps the caller's retry from taking an idle connection first
}

// Suspect records a fault like Report, but closes no connections.
//
// An [Opaque] call may be judged half open only after a second connection has gone unanswered. Suppose that a ping
// hangs on that second connection, and its caller gives up before the watch can judge it. The driver then closes the
// connection, and the evidence would be lost. The pool calls Suspect after such a ping.
func (m *Monitor) Suspect() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastFault = time.Now()
}

// hadFaultSince reports whether Report or Suspect has recorded a fault after t.
func (m *Monitor) hadFaultSince(t time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastFault.After(t)
}

// defaultCallTimeout is the result of [Monitor.callTimeout] without an extension: 30 seconds.
func defaultCallTimeout() time.Duration { return 6 * Interval }

// callTimeout returns how long to wait for an overdue statement that the server's list of sessions does not show.
func (m *Monitor) callTimeout() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.extendedUntil) {
		return m.extendedTimeout
	}
	return defaultCallTimeout()
}

// extendCallTimeout sets the pool's timeout to twice lastTimeout for the next hour. lastTimeout is the timeout that has
// just ended a call, and checkedOutAt is when that call's connection was checked out.
//
// The call may only have been slow: a proxy can send the check to another server, which does not list the statement. A
// retry would then be ended in the same way, unless it gets more time. If an Instant call has confirmed a fault since
// the checkout, there is no such doubt, and extendCallTimeout does nothing.
func (m *Monitor) extendCallTimeout(lastTimeout time.Duration, checkedOutAt time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastInstantFault.Before(checkedOutAt) {
		m.extendedTimeout = 2 * lastTimeout
		m.extendedUntil = time.Now().Add(time.Hour)
	}
}
