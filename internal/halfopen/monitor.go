// Package halfopen ends waits on half-open database connections, which accept statements but never
// respond. A failover behind a proxy can leave a whole pool in that state.
//
// A plain timeout cannot distinguish such a connection from a slow statement, and most drivers cannot
// interrupt COMMIT. So when a response is overdue, a [Watch] asks the server over a new connection
// whether it is still working. If it is not, the watch closes the socket. The caller then sees an
// ordinary lost connection.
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
	// Idle returns the number of idle connections.
	Idle() int
	// DiscardIdle closes the idle connections.
	DiscardIdle()
	// Direct calls use with a temporary connection outside the pool.
	Direct(ctx context.Context, use func(Query) error) error
}

// Checker is implemented by the driver adapters that have a [Monitor].
type Checker interface {
	// Unresponsive returns an error while half-open connections block work.
	Unresponsive() error
}

// These functions take a *uow.UnitOfWork. Package uow sets them, which keeps them out of the public API.
var (
	// Check calls the [Checker] of work, if it has any.
	Check func(work any) error
	// Inspect returns an error if the driver has changed so that its socket cannot be found.
	Inspect func(ctx context.Context, work any) error
)

// Monitor holds the state that the watches of one pool share.
type Monitor struct {
	pool    Pool
	server  Server
	blocked atomic.Int32 // calls that are waiting on a half-open connection

	asking sync.Mutex // guards latest, and is held during its query
	latest snapshot

	mu            sync.Mutex
	discarded     time.Time     // when the idle connections were last closed
	confirmed     time.Time     // when a call that cannot be slow last went unanswered
	extended      time.Duration // replaces the default timeout until extendedUntil
	extendedUntil time.Time
}

// NewMonitor returns a monitor for pool. It starts no goroutine.
func NewMonitor(pool Pool, server Server) *Monitor { return &Monitor{pool: pool, server: server} }

// Err returns [ErrUnresponsive] while a call is waiting on a half-open connection.
func (m *Monitor) Err() error {
	if m.blocked.Load() > 0 {
		return ErrUnresponsive
	}
	return nil
}

// Acquire calls checkOut with a timeout, because a pool may ping or close a half-open connection at
// checkout. It retries after the timeout, so a busy pool or a slow connection attempt causes no error.
func Acquire[C any](ctx context.Context, m *Monitor, checkOut func(context.Context) (C, error)) (C, error) {
	for timeout := 2 * Interval; ; timeout = min(2*timeout, 12*Interval) {
		deadline := time.Now().Add(timeout)
		limited, cancel := context.WithDeadline(ctx, deadline)
		conn, err := checkOut(limited)
		cancel()
		// A dial can time out before the context's timer fires, so read the clock.
		if end, ok := ctx.Deadline(); ok && err != nil && !time.Now().Before(end) {
			<-ctx.Done()
		}
		if err == nil || ctx.Err() != nil || time.Now().Before(deadline) {
			return conn, err
		}
		if m.pool.Idle() > 0 { // the call was not waiting for a busy pool
			m.Confirm()
		}
	}
}

// Confirm records that a call that cannot be slow has gone unanswered, and closes the idle connections.
func (m *Monitor) Confirm() {
	m.mu.Lock()
	m.confirmed = time.Now()
	m.mu.Unlock()
	m.discardIdle()
}

func (m *Monitor) confirmedSince(t time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.confirmed.After(t)
}

// discardIdle closes the idle connections, which probably share the fault. Each would cost another timeout.
func (m *Monitor) discardIdle() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.discarded) >= Interval {
		m.pool.DiscardIdle()
		m.discarded = time.Now()
	}
}

func defaultTimeout() time.Duration { return 6 * Interval }

// timeout returns how long to wait for a statement that the server does not list.
func (m *Monitor) timeout() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.extendedUntil) {
		return m.extended
	}
	return defaultTimeout()
}

// extend doubles an expired timeout for the next hour. A proxy may hide a slow statement by sending the
// check to another server, and a retry of that statement must be able to finish.
func (m *Monitor) extend(expired time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.extended, m.extendedUntil = 2*expired, time.Now().Add(time.Hour)
}
