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
// connection is held for more than a second. SetKind, Stop and Explain do nothing on a nil Watch.
type Watch struct {
	monitor      *Monitor
	ctx          context.Context // the context of the connection's user
	conn         Conn
	checkedOutAt time.Time
	timer        *time.Timer  // starts run after a second
	kind         atomic.Int32 // the Kind of the current call

	mu                    sync.Mutex
	stopped, closedSocket bool               // Stop has been called; the watch has closed the socket
	stopRun               context.CancelFunc // ends run; nil until it starts
	lastCallCtx           context.Context    // set by OnCancel
	interrupt             func()             // called when lastCallCtx is canceled
	disarmInterrupt       func() bool        // undoes armInterrupt
}

// callPollInterval is how long a watch waits before it looks for a call, at first and after each call: one second.
func callPollInterval() time.Duration { return Interval / 5 }

// Watch starts watching conn. The caller must call [Watch.Stop]. If ctx is canceled and the driver keeps waiting for
// the server, the watch eventually closes the socket; see [overdueCall.mustCloseSocket].
//
// The watch counts in m.watches until Stop. While any watch counts there, the monitor treats a pool whose checkouts
// time out as busy, and not as stuck.
func (m *Monitor) Watch(ctx context.Context, conn Conn) *Watch {
	m.watches.Add(1)
	w := &Watch{monitor: m, ctx: ctx, conn: conn, checkedOutAt: time.Now()}
	w.timer = time.AfterFunc(callPollInterval(), w.run)
	return w
}

// SetKind sets the kind of the following calls, and returns the previous kind. The default is [Opaque].
func (w *Watch) SetKind(kind Kind) Kind {
	if w == nil {
		return kind
	}
	return Kind(w.kind.Swap(int32(kind)))
}

// CloseOnCancel closes the socket if ctx is canceled before [Watch.Stop]. It cannot be undone, so it is only for the
// last call on the connection. It takes effect once the watch is a second old, so it costs a short transaction nothing.
func (w *Watch) CloseOnCancel(ctx context.Context) { w.OnCancel(ctx, nil) }

// OnCancel is like [Watch.CloseOnCancel], but calls interrupt instead of closing the socket. A nil interrupt closes the
// socket.
func (w *Watch) OnCancel(ctx context.Context, interrupt func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastCallCtx = ctx
	w.interrupt = interrupt
	w.armInterrupt()
}

// armInterrupt arranges for w.interrupt to be called when w.lastCallCtx is canceled. That requires both OnCancel and
// the start of run, which can happen in either order, so both call it. w.mu must be held.
func (w *Watch) armInterrupt() {
	onCancelCalled := w.lastCallCtx != nil
	runStarted := w.stopRun != nil
	if !onCancelCalled || !runStarted || w.stopped {
		return
	}
	if w.interrupt == nil {
		w.interrupt = w.closeSocket
	}
	w.disarmInterrupt = context.AfterFunc(w.lastCallCtx, w.interrupt)
}

// Stop ends the watch, which does not close the socket afterward. It can be called more than once.
func (w *Watch) Stop() {
	if w == nil {
		return
	}

	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()

	// The release of a connection shows that the pool is not stuck, so it ends any period of timed-out checkouts.
	if !w.stopped {
		w.monitor.starvedSince.Store(nil)
		w.monitor.watches.Add(-1)
	}

	w.stopped = true
	if w.stopRun != nil {
		w.stopRun()
	}
	if w.disarmInterrupt != nil {
		w.disarmInterrupt()
	}

	// An idle connection can still refer to w. These fields would keep the last call's context, and so its message, in
	// memory.
	w.lastCallCtx = nil
	w.disarmInterrupt = nil
}

// Closed reports whether the watch has closed the socket.
func (w *Watch) Closed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closedSocket
}

// Explain replaces an error with [ErrUnresponsive] if the watch has closed the socket. The driver's own error would
// mention only a closed connection, and not the reason.
func (w *Watch) Explain(err error) error {
	if err != nil && w != nil && w.Closed() {
		return ErrUnresponsive
	}
	return err
}

// run starts when the connection has been held for a while. It follows one call after another until Stop.
func (w *Watch) run() {
	watching, stop := context.WithCancel(context.Background())
	defer stop()

	w.mu.Lock()
	w.stopRun = stop
	w.armInterrupt()
	running := !w.stopped
	w.mu.Unlock()

	for running {
		w.watchCurrentCall(watching)
		running = timeutil.Sleep(watching, callPollInterval())
	}
}

// watchCurrentCall checks the server once per interval until the current call is answered or watching is canceled.
// As the evidence grows, it fails readiness, reports the fault to the monitor, and closes the socket.
func (w *Watch) watchCurrentCall(watching context.Context) {
	unanswered, markAnswered := context.WithCancel(watching)
	go func() {
		defer markAnswered()
		w.conn.AwaitResponse()
	}()

	m := w.monitor
	began := time.Now()
	c := overdueCall{timeout: m.callTimeout()}
	countsAsBlocked := false // the call counts in m.blockedCalls, which fails readiness
	faultReported := false   // the call's fault has been passed to m.Report

	defer func() {
		if countsAsBlocked {
			m.blockedCalls.Add(-1)
		}
	}()

	for timeutil.Sleep(unanswered, Interval) {
		if w.ctx.Err() != nil {
			c.checksSinceCancel++
		}

		serverCheck := m.recentServerCheck()

		// The check lists the statements that the server is running. If the response has arrived meanwhile, that list
		// says nothing about this call.
		if unanswered.Err() != nil {
			return
		}

		c.kind = Kind(w.kind.Load())
		c.poolHadFault = m.hadFaultSince(w.checkedOutAt)
		c.waited = time.Since(began)

		// The pool's timeout can change during the call. A shorter one applies, because the monitor has confirmed a
		// fault or its extension has lapsed. A longer one is meant for retries, so it does not apply.
		c.timeout = min(c.timeout, m.callTimeout())
		c.addCheck(serverCheck, time.Since(w.checkedOutAt))

		if c.failsReadiness() && !countsAsBlocked {
			countsAsBlocked = true
			m.blockedCalls.Add(1)
		}

		if c.isHalfOpenOnOwnEvidence() && !faultReported {
			faultReported = true
			m.Report(c.kind)
		}

		// Report sleeps, so check again that the call is unanswered. Closing the socket makes AwaitResponse return,
		// which ends the loop.
		if c.mustCloseSocket() && unanswered.Err() == nil {
			// If the caller has not canceled, the call may only have been slow, so give its retry more time.
			if c.checksSinceCancel == 0 {
				m.extendCallTimeout(c.timeout, w.checkedOutAt)
			}
			w.closeSocket()
		}
	}
}

// closeSocket ends the driver's wait. It does nothing after Stop, because the connection may then have another user.
func (w *Watch) closeSocket() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped && !w.closedSocket {
		w.closedSocket = w.conn.CloseSocket()
	}
}
