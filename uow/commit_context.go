package uow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// commitContext is the context for a commit. The outcome of an interrupted commit is unknown, so the caller's
// cancellation reaches the driver only after a delay of cleanupTimeout. The commit thus has time to finish, but does
// not wait indefinitely for an unresponsive database.
//
// The delayed cancellation is set up only when the driver starts to watch the context, for example by calling Done.
// Most commits never need it, so this saves allocations for every message.
type commitContext struct {
	context.Context // the caller's context, which supplies the values

	createOnce   sync.Once
	hasDelayed   atomic.Bool        // createOnce has begun; Err reads it without creating delayed
	delayed      context.Context    // canceled cleanupTimeout after the caller's context
	cancel       context.CancelFunc // cancels delayed
	stopWatching func() bool        // stops waiting for the caller's cancellation
}

// ensureDelayed returns the context with the delayed cancellation, and creates it at the first call.
func (o *commitContext) ensureDelayed() context.Context {
	o.createOnce.Do(func() {
		o.hasDelayed.Store(true)
		o.delayed, o.cancel = context.WithCancel(context.WithoutCancel(o.Context))

		cancelLater := func() { time.AfterFunc(cleanupTimeout, o.cancel) }
		o.stopWatching = context.AfterFunc(o.Context, cancelLater)
	})
	return o.delayed
}

// Deadline hides the caller's deadline, which a driver could set on its socket and so interrupt the commit.
func (o *commitContext) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (o *commitContext) Done() <-chan struct{}                   { return o.ensureDelayed().Done() }

func (o *commitContext) Err() error {
	// Until the caller's context is canceled, the answer is known without creating the delayed context.
	if !o.hasDelayed.Load() && o.Context.Err() == nil {
		return nil
	}
	return o.ensureDelayed().Err()
}

// AfterFunc lets package context derive contexts from o without starting a goroutine.
func (o *commitContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(o.ensureDelayed(), f)
}

// close stops watching the caller's context and releases the resources of o. It is called after the driver's Commit has
// returned.
func (o *commitContext) close() {
	if o.delayed != nil {
		o.stopWatching()
		o.cancel()
	}
}
