package testutil

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/stretchr/testify/assert"
)

// TB is the part of [testing.TB] that a wait needs. The T of package rapid implements it too.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

const (
	// defaultTimeout is generous, because the machine may be busy. It delays only a test that fails.
	defaultTimeout = time.Minute

	// The interval between two checks doubles, so that a short wait ends soon and a long one uses little CPU time.
	firstInterval   = time.Millisecond
	longestInterval = 25 * time.Millisecond
)

// A WaitOption changes how a function of this file waits.
type WaitOption func(*wait)

// Within replaces the timeout of one minute. Use it for a slower event, such as a failover, or to show that an event
// happens before a poll or a lease would cause it anyway.
func Within(timeout time.Duration) WaitOption { return func(w *wait) { w.timeout = timeout } }

// Every sets a fixed interval between two checks. Use it for an expensive check, or for a long wait in virtual time.
func Every(interval time.Duration) WaitOption { return func(w *wait) { w.interval = interval } }

// Showing adds state to the failure, such as a log. state is called only after the timeout.
func Showing(state func() string) WaitOption { return func(w *wait) { w.state = state } }

type wait struct {
	what     string
	timeout  time.Duration
	interval time.Duration // 0 for an interval that grows
	state    func() string // optional
}

func newWait(what string, options []WaitOption) wait {
	w := wait{what: what, timeout: defaultTimeout}
	for _, apply := range options {
		apply(&w)
	}
	return w
}

// failure describes a wait that has timed out, and what it saw last.
func (w wait) failure(seen error) error {
	if w.state != nil {
		seen = fmt.Errorf("%w\n%s", seen, w.state())
	}
	return fmt.Errorf("waited %s for %s: %w", w.timeout, w.what, seen)
}

// Poll calls check until it returns nil. After the timeout, it returns an error that names what it waited for, and
// includes the last error of check. Tests usually call [Eventually] or one of its variants instead.
func Poll(what string, check func() error, options ...WaitOption) error {
	w := newWait(what, options)
	deadline := time.Now().Add(w.timeout)

	for growing := firstInterval; ; growing = min(2*growing, longestInterval) {
		// The clock is read first, so that a process that was stalled past the deadline gets one more check.
		expired := time.Now().After(deadline)
		err := check()
		if err == nil {
			return nil
		}
		if expired {
			return w.failure(err)
		}

		time.Sleep(cmp.Or(w.interval, growing))
	}
}

// EventuallyNoError waits until check returns nil. After the timeout, it fails the test with the last error.
// what completes the sentence "waited 1m0s for ...". check runs in the calling goroutine.
func EventuallyNoError(t TB, what string, check func() error, options ...WaitOption) {
	t.Helper()
	if err := Poll(what, check, options...); err != nil {
		t.Fatalf("%v", err)
	}
}

// EventuallyEqual is like [EventuallyNoError], but waits until get returns want. A failure shows the last value.
func EventuallyEqual[V any](t TB, what string, want V, get func() V, options ...WaitOption) {
	t.Helper()

	EventuallyNoError(t, what, func() error {
		if got := get(); !assert.ObjectsAreEqual(want, got) {
			return fmt.Errorf("got %+v, want %+v", got, want)
		}
		return nil
	}, options...)
}

var errStillFalse = errors.New("the condition is still false")

// Eventually is like [EventuallyNoError], but waits until condition returns true. A failure cannot show the values
// behind the condition, so prefer [EventuallyEqual], or add [Showing].
func Eventually(t TB, what string, condition func() bool, options ...WaitOption) {
	t.Helper()

	EventuallyNoError(t, what, func() error {
		if !condition() {
			return errStillFalse
		}
		return nil
	}, options...)
}

var errNothingSent = errors.New("nothing was sent on the channel")

// Receive returns the next value of a channel. It fails the test after the timeout, or if the channel is closed.
// A channel of struct{} may be closed, because closing is how such a channel signals an event.
func Receive[V any](t TB, what string, from <-chan V, options ...WaitOption) V {
	t.Helper()

	w := newWait(what, options)
	select {
	case value, open := <-from:
		if _, isSignal := any(value).(struct{}); !open && !isSignal {
			t.Fatalf("waited for %s: the channel was closed", what)
		}
		return value
	case <-time.After(w.timeout):
		t.Fatalf("%v", w.failure(errNothingSent))
		var none V
		return none
	}
}
