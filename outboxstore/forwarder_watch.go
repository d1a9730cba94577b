package outboxstore

import (
	"context"
	"math"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/notify"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// watchedQueue is an inbox queue whose store watches the database on the forwarder's behalf.
type watchedQueue interface {
	// Watch calls notified for each notification, and wake when the queue may have due rows for
	// another reason, until stop is called. If polled is true, the store also polls for the queue, so
	// an idle forwarder does not have to.
	Watch(ctx context.Context, notified, wake func()) (stop func(), polled bool)
}

// recheckAfter is the time from the last notification to one more claim. The claim that directly
// follows a notification may resume an earlier scan, and then skips backdated or replayed rows. By
// this time, the scan's marks have expired; see [cursor.FullEvery].
const recheckAfter = cursor.FullEvery * 5 / 4

// watch makes the commits of other processes wake the forwarder, until stop is called.
func (r *run) watch(ctx context.Context) (stop func()) {
	recheck := time.AfterFunc(math.MaxInt64, r.again.signal)
	unsubscribe := r.subscribe(ctx, func() {
		r.again.signal()
		recheck.Reset(recheckAfter)
	})
	return func() { unsubscribe(); recheck.Stop() }
}

// subscribe calls notified for each notification about the forwarder's queue, until stop is called.
func (r *run) subscribe(ctx context.Context, notified func()) (stop func()) {
	if queue, ok := r.f.source.(watchedQueue); ok && r.f.subject.consumer != "" {
		stop, r.polled = queue.Watch(ctx, notified, r.again.signal)
		return stop
	}
	store, ok := r.f.source.(interface{ UnitOfWork() *uow.UnitOfWork }) // also matches a wrapped store
	if !ok || store.UnitOfWork() == nil {
		return func() {}
	}
	w := notify.Watcher{Queue: notify.Outbox, Wake: notified, Poll: notified, Logger: r.f.cfg.Logger}
	if r.f.cfg.Topics.filter().All() { // otherwise another process may forward the store's rows
		w.Local = r.f.source.Wake()
	}
	return notify.Of(store.UnitOfWork()).Watch(uow.Detach(ctx), w)
}

// quickPolls is the number of polls that follow a claim that found rows. Their interval doubles
// from Poll/16.
const quickPolls = 4

// pollAfter returns the time until the next poll, after the given number of claims without rows.
func (r *run) pollAfter(empty int) time.Duration {
	if r.polled && empty >= quickPolls {
		return math.MaxInt64
	}
	return outage.Backoff(max(r.f.cfg.Poll>>quickPolls, time.Millisecond), r.f.cfg.Poll, empty)
}
