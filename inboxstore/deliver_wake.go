package inboxstore

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// listener is one subscription to a retry queue.
type listener struct {
	consumer, topic string
	queue           retryQueue
	logger          watermill.LoggerAdapter
	drained         atomic.Bool // the retry queue was empty, and this process has not added to it since
	warned          sync.Once
}

// listeners holds a store's subscriptions in this process, so that they can be woken. Other
// processes rely on notifications and polling; see [watched].
type listeners struct {
	mu     sync.Mutex
	all    []*listener
	alarms map[string]queueAlarms // by consumer
}

// queueAlarms holds the alarms of a consumer's two queues.
type queueAlarms struct{ accepted, retries *alarm }

// alarmsOf returns the alarms of a consumer. They do not belong to a subscription, because a broker
// message can fail before the consumer's retry queue is subscribed.
func alarmsOf(store acceptor, consumer string) queueAlarms {
	ls := store.listeners()
	ls.mu.Lock()
	defer ls.mu.Unlock()
	alarms, found := ls.alarms[consumer]
	if !found {
		alarms = queueAlarms{
			accepted: &alarm{wake: func() { store.wakeAccepted(consumer) }},
			retries:  &alarm{wake: func() { wakeRetries(store, consumer) }},
		}
		if ls.alarms == nil {
			ls.alarms = map[string]queueAlarms{}
		}
		ls.alarms[consumer] = alarms
	}
	return alarms
}

// subscribe lets the alarms run until stop is called.
func (q queueAlarms) subscribe() (stop func()) {
	q.accepted.update(1)
	q.retries.update(1)
	return func() {
		q.accepted.update(-1)
		q.retries.update(-1)
	}
}

func (ls *listeners) add(l *listener) (remove func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all = append(ls.all, l)
	return func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		ls.all = slices.DeleteFunc(ls.all, func(other *listener) bool { return other == l })
	}
}

func (ls *listeners) of(consumer string) []*listener {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ls.all), func(l *listener) bool { return l.consumer != consumer })
}

// wakeConsumer makes this process's subscriptions to a consumer check for due messages now, instead
// of at their next poll.
func wakeConsumer(store acceptor, consumer string) {
	store.wakeAccepted(consumer)
	wakeRetries(store, consumer)
}

func wakeRetries(store acceptor, consumer string) {
	for _, l := range store.listeners().of(consumer) {
		l.drained.Store(false)
		l.queue.WakeUp()
	}
}

// wakeBlocked wakes the subscribers of the retry queue after accepted messages with ordering keys
// have finished, because retries with the same keys may have been blocked behind them. It does
// nothing if the retry queue is known to be empty, so that ordinary traffic causes no extra
// queries.
func (l *listener) wakeBlocked(ctx context.Context, store acceptor) {
	if l.drained.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if stats, err := store.stats(ctx, rowformat.RetryQueue(l.consumer)); err != nil || stats.Pending+stats.Leased > 0 {
		wakeRetries(store, l.consumer)
	}
}

// scheduled is called after Postpone has committed a delayed retry. It makes an alarm wake this
// process's subscribers when the retry is due.
func scheduled(store acceptor, held *claim, r *record, wait time.Duration) {
	if held != nil {
		held.transitioned()
	} else {
		warnOfTopic(store, r)
	}
	if alarms := alarmsOf(store, r.key.Consumer); held != nil && !held.retry {
		alarms.accepted.add(wait)
	} else {
		alarms.retries.add(wait)
	}
}

// buried is called after a message was marked as dead. If the message has an ordering key, it wakes
// the subscribers so that they deliver the next message with that key.
func buried(store acceptor, held *claim, r *record) {
	if held != nil {
		held.transitioned()
	} else if r.origin.Broker {
		warnOfTopic(store, r)
	}
	if r.orderingKey != "" {
		wakeConsumer(store, r.key.Consumer)
	}
}

// warnOfTopic logs a warning, once, if this process cannot deliver the failed message r again: it
// has inbox subscriptions for the message's consumer, but none for the message's topic.
func warnOfTopic(store acceptor, r *record) {
	all := store.listeners().of(r.key.Consumer)
	if len(all) == 0 || slices.ContainsFunc(all, func(l *listener) bool { return matchesTopic(l.topic, r.topic) }) {
		return
	}
	all[0].warned.Do(func() {
		logRetryTopicNotSubscribed.Log(all[0].logger,
			watermill.LogFields{"consumer": r.key.Consumer, "topic": r.topic, "subscribed_topic": all[0].topic})
	})
}

func matchesTopic(filter, topic string) bool {
	return filter == "" || topic == "" || topic == filter || topic == storage.EscapeASCII(filter)
}

func (s *Store) listeners() *listeners  { return &s.subscribed }
func (m *Memory) listeners() *listeners { return &m.subscribed }
