package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// watched is a subscription's queue in a [Store]. It learns of the rows that other processes commit
// through notifications and a shared poll.
type watched struct {
	outboxstore.Source
	store  *Store
	name   string
	cfg    *SubscriberConfig
	poller pollerKey
}

// watch adds notifications and the shared poll to the named queue. A queue in memory needs neither.
func (s *Subscriber) watch(name string, queue outboxstore.Source, routerPauses *pauses.Cache) outboxstore.Source {
	if store, ok := s.store.lifecycle().(*Store); ok {
		return watched{queue, store, name, &s.cfg, pollerKey{s.cfg.Poll, routerPauses}}
	}
	return queue
}

// Watch is called by the queue's forwarder. Until stop is called, it calls notified for a
// notification, and wake when a poll finds that the queue may have due rows. polled is false if the
// dialect has no shared poll.
func (q watched) Watch(ctx context.Context, notified, wake func()) (stop func(), polled bool) {
	w := notify.Watcher{Queue: q.name, Wake: notified, Poll: wake, Local: q.Wake(), Logger: q.cfg.Logger}
	stopPolling := func() {}
	if polled = q.store.has("poll"); polled {
		w.Poll, stopPolling = q.store.poll(ctx, q.poller, &polledQueue{q.name, wake})
	}
	stopListening := notify.Of(q.store.work).Watch(uow.Detach(ctx), w)
	return func() { stopListening(); stopPolling() }, polled
}

// wakeEverywhere wakes the subscribers of the consumers in this process and in others. Call it after
// an operator's change has committed.
func (s *Store) wakeEverywhere(ctx context.Context, consumers ...string) {
	var queues []string
	for _, consumer := range consumers {
		wakeConsumer(s, consumer)
		queues = append(queues, consumer, rowformat.RetryQueue(consumer))
	}
	if len(queues) > 0 {
		notify.Of(s.work).Announce(ctx, queues...)
	}
}
