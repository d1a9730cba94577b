package health

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Timeout limits each call of a check.
const Timeout = 2 * time.Second

// abandonAfter is how long callers share a call that hangs, before [Probe.Start] starts another beside it. The new
// call lets a check recover from a dead connection. The time doubles with each call that still hangs, so that few
// goroutines accumulate.
const abandonAfter = 10 * time.Second

// Probe runs a check in a goroutine, and shares the call among concurrent callers. The zero value
// is ready to use.
//
// A check, such as a database ping, can hang in a driver that ignores its context. The goroutine lets the readiness
// request return anyway, and the sharing keeps frequent requests from piling up hung calls.
type Probe struct {
	mu           sync.Mutex
	latestCall   *Call // the most recent call, which callers share while it runs
	runningCalls int   // the calls that have not returned, including abandoned ones
}

// Call is one call of a check.
type Call struct {
	started time.Time
	done    chan struct{}
	err     error
}

// Start returns the call in progress. If there is none, or it has hung for too long (see abandonAfter), Start begins a
// new call of check. The check's context is canceled after [Timeout] or when abort is closed. A panic in check becomes
// the call's error.
func (p *Probe) Start(abort <-chan struct{}, check func(context.Context) error) *Call {
	p.mu.Lock()
	defer p.mu.Unlock()

	if last := p.latestCall; last != nil && !last.finished() {
		// runningCalls includes the last call, so it is at least 1. Each earlier call that still hangs doubles the
		// wait.
		patience := timeutil.Doubled(abandonAfter, timeutil.NoLimit, p.runningCalls-1)
		if time.Since(last.started) < patience {
			return last
		}
	}

	c := &Call{
		started: time.Now(),
		done:    make(chan struct{}),
		err:     errors.New("the check called runtime.Goexit"), // replaced if check returns or panics
	}
	p.latestCall = c
	p.runningCalls++

	// Several callers share the call, so its context derives from none of theirs. The goroutine cancels it on abort,
	// and releases it when the call ends.
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	go func() {
		defer cancel()
		select {
		case <-abort:
		case <-c.done:
		case <-ctx.Done():
		}
	}()

	go p.run(ctx, c, check)
	return c
}

// run calls check, and finishes c with its result.
func (p *Probe) run(ctx context.Context, c *Call, check func(context.Context) error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			c.err = fmt.Errorf("the check panicked: %v", panicked)
		}

		p.mu.Lock()
		defer p.mu.Unlock()
		p.runningCalls--
		close(c.done)
	}()

	c.err = check(ctx)
}

// Done returns a channel that is closed when the check has returned.
func (c *Call) Done() <-chan struct{} { return c.done }

// Wait returns the check's result, or the error of ctx if ctx is canceled first.
func (c *Call) Wait(ctx context.Context) error {
	select {
	case <-c.done:
	case <-ctx.Done():
	}

	// If both are ready, select chooses at random. Prefer the result.
	if c.finished() {
		return c.err
	}
	return ctx.Err()
}

// finished reports whether the call has ended, without waiting for it.
func (c *Call) finished() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}
