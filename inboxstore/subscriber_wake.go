package inboxstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file wakes the subscriptions of this process when a stored message becomes due or unblocked, so that
// it does not wait for the next poll.

// retryListener is one subscription to a retry queue.
type retryListener struct {
	consumer, topic string
	queue           waker
	logger          watermill.LoggerAdapter
	noKeyedRetries  atomic.Bool // wakeBlocked found no retry with an ordering key; cleared by wakeRetries
	topicWarning    sync.Once   // limits the warning of warnIfTopicUnsubscribed
}

// listeners holds a store's subscriptions in this process, so that they can be woken. Other processes rely on
// notifications and polling.
type listeners struct {
	db     *sqlrun.Runner
	stored *sqlqueue.InboxTable

	mu         sync.Mutex
	all        []*retryListener
	alarms     map[string]queueAlarms     // by consumer
	subscribed map[string]*sqlqueue.Queue // queues of the consumers that have subscribed in this process
}

// newListeners returns the listeners of the queues in stored. db runs their statements.
func newListeners(db *sqlrun.Runner, stored *sqlqueue.InboxTable) *listeners {
	return &listeners{db: db, stored: stored, alarms: map[string]queueAlarms{}, subscribed: map[string]*sqlqueue.Queue{}}
}

// queueAlarms holds the alarms of a consumer's two queues.
type queueAlarms struct{ accepted, retries *alarm }

// alarmsOf returns the alarms of a consumer. They do not belong to a subscription, because a broker
// message can fail before the consumer's retry queue is subscribed.
func (ls *listeners) alarmsOf(consumer string) queueAlarms {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	alarms, found := ls.alarms[consumer]
	if !found {
		alarms = queueAlarms{
			accepted: &alarm{wake: func() { ls.acceptedQueue(consumer).WakeAtCursors() }},
			retries:  &alarm{wake: func() { ls.wakeRetries(consumer, waker.WakeAtCursors) }},
		}

		ls.alarms[consumer] = alarms
	}

	return alarms
}

// subscribe counts one more subscription in both alarms, until stop is called. An alarm wakes its queue only while it
// has a subscription.
func (q queueAlarms) subscribe() (stop func()) {
	q.accepted.update(1)
	q.retries.update(1)
	return func() {
		q.accepted.update(-1)
		q.retries.update(-1)
	}
}

// add registers a subscription to the consumer's retry queue for wake-ups, until ctx is canceled. An empty topic stands
// for all topics. logger receives the warning about a failed message that no subscription would receive.
func (ls *listeners) add(ctx context.Context, consumer, topic string, queue waker, logger watermill.LoggerAdapter) *retryListener {
	l := &retryListener{consumer: consumer, topic: topic, queue: queue, logger: logger}

	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all = append(ls.all, l)

	context.AfterFunc(ctx, func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		ls.all = slices.DeleteFunc(ls.all, func(other *retryListener) bool { return other == l })
	})
	return l
}

// forConsumer returns the consumer's listeners in a new slice. The caller must not hold ls.mu.
func (ls *listeners) forConsumer(consumer string) []*retryListener {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ls.all), func(l *retryListener) bool { return l.consumer != consumer })
}

// wake makes this process's subscriptions to a consumer check for due messages now, instead
// of at their next poll.
func (ls *listeners) wake(consumer string) {
	ls.acceptedQueue(consumer).WakeUp()
	ls.wakeRetries(consumer, waker.WakeUp)
}

// wakeUnblocked is like wake, after a message has stopped blocking its ordering key. That happens often, so it causes
// the cheaper claim of [waker.WakeAtCursors].
func (ls *listeners) wakeUnblocked(consumer string) {
	ls.acceptedQueue(consumer).WakeAtCursors()
	ls.wakeRetries(consumer, waker.WakeAtCursors)
}

// A waker is a queue whose engine can be woken.
type waker interface {
	// WakeUp causes a claim that searches all rows.
	WakeUp()

	// WakeAtCursors causes a claim that continues at the queue's marks, the positions where its earlier claims stopped. A
	// mark never moves past a delayed or blocked row, so that claim still finds the row. Frequent events use it instead
	// of WakeUp, because a search of all rows is slow while a long-running transaction retains old index entries.
	WakeAtCursors()
}

// wakeRetries calls wake for each subscription to the consumer's retry queue. It also clears their noKeyedRetries flags,
// because the queue may have new rows.
func (ls *listeners) wakeRetries(consumer string, wake func(waker)) {
	for _, l := range ls.forConsumer(consumer) {
		l.noKeyedRetries.Store(false)
		wake(l.queue)
	}
}

// wakeBlocked wakes the subscribers of l's retry queue after accepted messages with ordering keys
// have finished, because retries with the same keys may have been blocked behind them. It does
// nothing if the retry queue is known to have no such retries, so that ordinary traffic causes no
// extra queries.
func (ls *listeners) wakeBlocked(ctx context.Context, l *retryListener) {
	// The flag is set before the query. If it were set afterward, it could overwrite the clearing by a concurrent
	// wakeRetries, and hide that call's new row. The flag stays set only if the query finds no row with an ordering
	// key.
	if l.noKeyedRetries.Swap(true) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	found, due, err := ls.findKeyedRetries(ctx, l.consumer)
	mayBeDue := err != nil || due // after a failed query, waking is the safe choice
	if mayBeDue {
		ls.wakeRetries(l.consumer, waker.WakeAtCursors)
		return
	}

	if found { // no such retry is due yet, so the next call must query again
		l.noKeyedRetries.Store(false)
	}
}

// findKeyedRetries reports whether a consumer's retry queue may have rows with an ordering key, and
// whether one of them may be due.
func (ls *listeners) findKeyedRetries(ctx context.Context, consumer string) (found, due bool, err error) {
	queue := rowformat.RetryQueue(consumer)

	// has_due_keyed_row reads one row. It returns none only if the queue has no unclaimed row with an ordering key, and false
	// only if no such row is due.
	found, err = ls.db.RowInReadTx(ctx, "has_due_keyed_row", []any{queue}, &due)
	return found, due, err
}

// afterPostpone is called after Postpone has committed a delayed retry. It makes an alarm wake this
// process's subscribers when the retry is due.
//
// If a subscriber has delivered the message, claim is its lease. afterPostpone then records in claim that the failure
// is stored, so that the subscriber leaves the row unchanged after the ack or nack. Otherwise afterPostpone warns if no
// subscription would receive the retry.
func (ls *listeners) afterPostpone(claim *rowClaim, r *record, wait time.Duration) {
	if claim != nil {
		claim.noteFailureStored()
	} else {
		ls.warnIfTopicUnsubscribed(r)
	}

	alarms := ls.alarmsOf(r.key.Consumer)
	wasAccepted := claim != nil && !claim.inRetryQueue
	if wasAccepted {
		alarms.accepted.add(wait)
	} else {
		alarms.retries.add(wait)
	}
}

// afterBury is called after a message was marked as dead. If the message has an ordering key, it wakes
// the subscribers so that they deliver the next message with that key.
//
// Like afterPostpone, it also records in claim that the failure is stored. For a message that came directly from a
// broker, it warns instead if no subscription would receive a replay.
func (ls *listeners) afterBury(claim *rowClaim, r *record) {
	if claim != nil {
		claim.noteFailureStored()
	} else if r.origin.Broker {
		ls.warnIfTopicUnsubscribed(r)
	}
	if r.orderingKey != "" {
		ls.wakeUnblocked(r.key.Consumer)
	}
}

// warnIfTopicUnsubscribed logs a warning, once, if this process cannot deliver the failed message r again: it
// has inbox subscriptions for the message's consumer, but none for the message's topic.
func (ls *listeners) warnIfTopicUnsubscribed(r *record) {
	all := ls.forConsumer(r.key.Consumer)
	if len(all) == 0 || slices.ContainsFunc(all, func(l *retryListener) bool { return matchesTopic(l.topic, r.topic) }) {
		return
	}

	// Any of the subscriptions could log the warning. Always choosing the first keeps the others from repeating it.
	all[0].topicWarning.Do(func() {
		logRetryTopicNotSubscribed.Log(all[0].logger,
			watermill.LogFields{"consumer": r.key.Consumer, "topic": r.topic, "subscribed_topic": all[0].topic})
	})
}

// matchesTopic reports whether a subscription with the given filter receives a row's topic. An empty filter or
// topic always matches. The row may hold the topic with escapes; see [writeSeparately].
func matchesTopic(filter, topic string) bool {
	return filter == "" || topic == "" || topic == filter || topic == storage.EscapeASCII(filter)
}

// acceptedQueue returns a consumer's queue of accepted messages. Only queues with subscribers are cached, because only they
// need wake-ups. Caching every queue could use unlimited memory, since consumer names may come from
// external input.
func (ls *listeners) acceptedQueue(consumer string) *sqlqueue.Queue {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if known := ls.subscribed[consumer]; known != nil {
		return known
	}
	return ls.stored.Queue(consumer)
}

// subscribeAccepted returns a consumer's queue of accepted messages and caches it. Accept then appends to the same value that the
// subscriber claims from, and so can wake it.
func (ls *listeners) subscribeAccepted(consumer string) *sqlqueue.Queue {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.subscribed[consumer] == nil {
		ls.subscribed[consumer] = ls.stored.Queue(consumer)
	}
	return ls.subscribed[consumer]
}

// wakeEverywhere wakes the subscribers of the consumers in this process and in others. Call it after
// an operator's change has committed.
func (ls *listeners) wakeEverywhere(ctx context.Context, consumers ...string) {
	var queues []string
	for _, consumer := range consumers {
		ls.wake(consumer)
		queues = append(queues, consumer, rowformat.RetryQueue(consumer))
	}
	if len(queues) > 0 {
		backend.Of(ls.db.Work()).Notifier().Announce(ctx, queues...)
	}
}

// wakeAfterCommit wakes the consumer's subscribers when the transaction of ctx commits. The library cannot observe the
// commit of a joined transaction, one that the application has begun. In that case, the queues are announced before the
// commit, and the subscribers rely on repeated notifications or a poll. If AfterEnd fails for another reason, such as a
// ctx without a transaction, no subscriber is woken.
func (ls *listeners) wakeAfterCommit(ctx context.Context, consumer string) {
	err := backend.Of(ls.db.Work()).AfterEnd(ctx, func(committed bool) {
		if committed {
			ls.wakeEverywhere(ctx, consumer)
		}
	})
	if errors.Is(err, uow.ErrJoined) {
		backend.Of(ls.db.Work()).Notifier().AnnounceUncommitted(ctx, consumer, rowformat.RetryQueue(consumer))
	}
}

// noteKeyedRetry records that the consumer's retry queue may have a new row with an ordering key, so that
// [listeners.wakeBlocked] resumes its checks.
func (ls *listeners) noteKeyedRetry(consumer string) {
	for _, l := range ls.forConsumer(consumer) {
		l.noKeyedRetries.Store(false)
	}
}

// wakeAfter wakes the subscribers of a queue, which can be a retry queue, when wait has passed.
func (ls *listeners) wakeAfter(queue string, wait time.Duration) {
	alarms := ls.alarmsOf(rowformat.Consumer(queue))
	if rowformat.IsRetryQueue(queue) {
		alarms.retries.add(wait)
	} else {
		alarms.accepted.add(wait)
	}
}

// startAlarms makes the consumer's alarms wake its queues whenever a retry is due, until stop is called.
func (ls *listeners) startAlarms(consumer string) (stop func()) {
	return ls.alarmsOf(consumer).subscribe()
}
