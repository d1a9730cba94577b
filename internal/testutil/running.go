package testutil

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// routerTimeout limits a router's startup and its shutdown.
const routerTimeout = 3 * time.Minute

// Router is this library's router or Watermill's.
type Router interface {
	Run(ctx context.Context) error
	Running() chan struct{}
	Close() error
}

// Run starts a router, and returns when it is running. The router is closed when the test ends, or earlier if the
// test calls stop. The test fails if the router does not start, or stops with an error.
func Run(t testing.TB, r Router) (stop func()) {
	t.Helper()

	// The test's context is canceled before its cleanup runs, which would stop the router without a call of Close.
	running, err := Start(context.WithoutCancel(t.Context()), r)
	require.NoError(t, err)

	// OnceFunc would turn the exit of a failed require into a panic.
	stop = sync.OnceFunc(func() { assert.NoError(t, running.Close()) })
	t.Cleanup(stop)
	return stop
}

// Start is like [Run], for a test that cancels the router's context or checks how the router ends, and for a model
// without a [testing.TB]. The caller must stop the router.
func Start(ctx context.Context, r Router) (*RunningRouter, error) {
	running := &RunningRouter{router: r, ended: make(chan struct{})}
	go func() {
		defer close(running.ended)
		running.result = r.Run(ctx)
	}()

	// A router that fails at startup never closes its Running channel.
	select {
	case <-r.Running():
		return running, nil
	case <-running.ended:
		return running.afterEarlyEnd()
	case <-time.After(routerTimeout):
		return nil, fmt.Errorf("waited %s for the router to start", routerTimeout)
	}
}

// RunningRouter is a router that [Start] has started.
type RunningRouter struct {
	router Router
	ended  chan struct{}
	result error // of Run; set before ended is closed
}

// afterEarlyEnd returns the result of Start if Run has already returned. The router may have started before that.
func (r *RunningRouter) afterEarlyEnd() (*RunningRouter, error) {
	select {
	case <-r.router.Running():
		return r, nil
	default:
		return nil, errors.Join(errors.New("the router did not start"), r.result)
	}
}

// Ended returns a channel that is closed when the router's Run has returned.
func (r *RunningRouter) Ended() <-chan struct{} { return r.ended }

// Wait waits until the router's Run returns, and returns its result. It panics after a timeout, which a test that
// expects an error would otherwise mistake for that result.
func (r *RunningRouter) Wait() error {
	select {
	case <-r.ended:
		return r.result
	case <-time.After(routerTimeout):
		panic(fmt.Sprintf("waited %s for the router to stop", routerTimeout))
	}
}

// Close closes the router, and returns the errors of its Close and its Run.
func (r *RunningRouter) Close() error {
	closeErr := r.router.Close()
	return errors.Join(closeErr, r.Wait())
}

// AwaitRunning is for tests of startup, which call Run themselves. It fails the test if the router does not start.
// result receives the result of Run. It is nil if the caller checks that result elsewhere.
func AwaitRunning(t testing.TB, r interface{ Running() chan struct{} }, result <-chan error) {
	t.Helper()

	select {
	case <-r.Running():
	case err := <-result:
		t.Fatalf("the router did not start: Run returned %v", err)
	case <-time.After(routerTimeout):
		t.Fatalf("waited %s for the router to start", routerTimeout)
	}
}
