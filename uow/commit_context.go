package uow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// commitContext is the context for a commit. It is canceled only endTimeout after the caller's context.
// The commit thus has time to finish, but does not wait indefinitely for an unresponsive database.
//
// Its timer and cancellation are set up only if the driver watches the context.
//
// Most commits never need them, so this saves allocations for every message. The outcome of an interrupted commit is
// unknown, which is why the caller's cancellation is not simply passed on.
type commitContext struct {
	context.Context // the caller's context, which supplies the values

	startOnce    sync.Once
	started      atomic.Bool
	delayed      context.Context
	cancel       context.CancelFunc
	stopWatching func() bool
}

// startDelayed returns the context with the delayed cancellation, and creates it at the first call.
func (o *commitContext) startDelayed() context.Context {
	o.startOnce.Do(func() {
		o.started.Store(true)
		o.delayed, o.cancel = context.WithCancel(context.WithoutCancel(o.Context))

		cancelLater := func() { time.AfterFunc(endTimeout, o.cancel) }
		o.stopWatching = context.AfterFunc(o.Context, cancelLater)
	})
	return o.delayed
}

// Deadline hides the caller's deadline, which a driver could set on its socket and so interrupt the commit.
func (o *commitContext) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (o *commitContext) Done() <-chan struct{}                   { return o.startDelayed().Done() }

func (o *commitContext) Err() error {
	// Until the caller's context is canceled, the answer is known without creating the delayed context.
	if !o.started.Load() && o.Context.Err() == nil {
		return nil
	}
	return o.startDelayed().Err()
}

// AfterFunc lets package context derive contexts from o without starting a goroutine.
func (o *commitContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(o.startDelayed(), f)
}

// close stops watching the caller's context and releases the resources of o.
func (o *commitContext) close() {
	if o.delayed != nil {
		o.stopWatching()
		o.cancel()
	}
}
