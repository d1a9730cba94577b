package halfopen

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Conn is a connection that the library has checked out. Its methods run concurrently with the driver.
type Conn interface {
	// AwaitResponse blocks while the driver is waiting for the server.
	AwaitResponse()
	// CloseSocket ends that wait. It returns false if the socket is unknown.
	CloseSocket() bool
}

// Watch observes a connection from its checkout to its release. It costs one timer, unless the
// connection is held for more than a second.
type Watch struct {
	monitor *Monitor
	ctx     context.Context
	conn    Conn
	began   time.Time
	timer   *time.Timer
	instant atomic.Bool

	mu              sync.Mutex
	stopped, closed bool
	stop            context.CancelFunc // ends run; nil until it starts
}

// Watch starts watching conn. The caller must call [Watch.Stop]. If the driver ignores the cancellation
// of ctx, the watch interrupts it.
func (m *Monitor) Watch(ctx context.Context, conn Conn) *Watch {
	w := &Watch{monitor: m, ctx: ctx, conn: conn, began: time.Now()}
	w.timer = time.AfterFunc(Interval/5, w.run)
	return w
}

// SetInstant states whether the following calls are ones that a server answers immediately, such as BEGIN.
func (w *Watch) SetInstant(instant bool) { w.instant.Store(instant) }

// Stop ends the watch, which does not close the socket afterward.
func (w *Watch) Stop() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.stop != nil {
		w.stop()
	}
}

// Closed reports whether the watch has closed the socket.
func (w *Watch) Closed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closed
}

// Explain replaces an error with [ErrUnresponsive] if the watch has closed the socket.
func (w *Watch) Explain(err error) error {
	if err != nil && w.Closed() {
		return ErrUnresponsive
	}
	return err
}

func (w *Watch) run() {
	held, stop := context.WithCancel(context.Background())
	defer stop()
	w.mu.Lock()
	w.stop = stop
	running := !w.stopped
	w.mu.Unlock()
	for ; running; running = timeutil.Sleep(held, Interval/5) {
		pending, answered := context.WithCancel(held)
		go func() { defer answered(); w.conn.AwaitResponse() }()
		w.follow(pending)
	}
}

// follow checks one call until pending is canceled by its response.
func (w *Watch) follow(pending context.Context) {
	m, began := w.monitor, time.Now()
	c := call{timeout: m.timeout()}
	blocked := false
	defer func() {
		if blocked {
			m.blocked.Add(-1)
		}
	}()
	for timeutil.Sleep(pending, Interval) {
		if w.ctx.Err() != nil {
			c.canceledChecks++
		}
		c.observe(m.snapshot(), time.Since(w.began))
		c.instant, c.confirmed, c.waited = w.instant.Load(), m.confirmedSince(w.began), time.Since(began)
		if pending.Err() != nil {
			return
		}
		if c.halfOpen() && !blocked {
			blocked = true
			m.blocked.Add(1)
			if c.instant {
				m.Confirm()
			}
			m.discardIdle()
		}
		if c.expired() && pending.Err() == nil {
			if !c.instant && !c.confirmed && c.canceledChecks == 0 {
				m.extend(c.timeout)
			}
			w.closeSocket()
		}
	}
}

func (w *Watch) closeSocket() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped && !w.closed {
		w.closed = w.conn.CloseSocket()
	}
}
