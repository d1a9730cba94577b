package uow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// overtime is the context for a commit. When the caller's context is canceled, overtime stays
// active for the duration endTimeout and is then canceled too. The commit thus has time to finish,
// but does not wait indefinitely for an unresponsive database.
//
// Its timer and cancellation are set up only if the driver watches the context.
type overtime struct {
	context.Context // the caller's context, which supplies the values

	asked  sync.Once
	active atomic.Bool
	own    context.Context
	cancel context.CancelFunc
	stop   func() bool
}

func (o *overtime) watch() context.Context {
	o.asked.Do(func() {
		o.active.Store(true)
		o.own, o.cancel = context.WithCancel(context.WithoutCancel(o.Context))

		cancelLater := func() { time.AfterFunc(endTimeout, o.cancel) }
		o.stop = context.AfterFunc(o.Context, cancelLater)
	})
	return o.own
}

func (o *overtime) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (o *overtime) Done() <-chan struct{}                   { return o.watch().Done() }

func (o *overtime) Err() error {
	if !o.active.Load() && o.Context.Err() == nil {
		return nil
	}
	return o.watch().Err()
}

// AfterFunc lets package context derive contexts from o without starting a goroutine.
func (o *overtime) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(o.watch(), f) }

// close stops watching the caller's context and releases the resources of o.
func (o *overtime) close() {
	if o.own != nil {
		o.stop()
		o.cancel()
	}
}
