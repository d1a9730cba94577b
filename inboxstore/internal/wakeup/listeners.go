package wakeup

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Listener is one subscription to a retry queue.
type Listener struct {
	consumer, topic string
	queue           Waker
	logger          watermill.LoggerAdapter
	noKeyedRetries  atomic.Bool // WakeBlocked found no retry with an ordering key; cleared by wakeRetries
	topicWarning    sync.Once   // limits the warning of warnIfTopicUnsubscribed
}

// Listeners holds a store's subscriptions in this process, so that they can be woken. Other processes rely on
// notifications and polling.
type Listeners struct {
	db     *sqlrun.Runner
	stored *sqlqueue.InboxTable

	mu         sync.Mutex
	all        []*Listener
	alarms     map[string]queueAlarms     // by consumer
	subscribed map[string]*sqlqueue.Queue // queues of the consumers that have subscribed in this process
}

// NewListeners returns the listeners of the queues in stored.
func NewListeners(files *sqlrun.Loader, stored *sqlqueue.InboxTable) *Listeners {
	db := files.Load("inbox_wakeup.sql")
	return &Listeners{db: db, stored: stored, alarms: map[string]queueAlarms{}, subscribed: map[string]*sqlqueue.Queue{}}
}

// queueAlarms holds the alarms of a consumer's two queues.
type queueAlarms struct{ accepted, retries *alarm }

// alarmsOf returns the alarms of a consumer. They do not belong to a subscription, because a broker
// message can fail before the consumer's retry queue is subscribed.
func (ls *Listeners) alarmsOf(consumer string) queueAlarms {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	alarms, found := ls.alarms[consumer]
	if !found {
		alarms = queueAlarms{
			accepted: &alarm{wake: func() { ls.AcceptedQueue(consumer).WakeAtCursors() }},
			retries:  &alarm{wake: func() { ls.wakeRetries(consumer, Waker.WakeAtCursors) }},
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

// Add registers a subscription to the consumer's retry queue for wake-ups, until ctx is canceled. An empty topic stands
// for all topics. logger receives the warning about a failed message that no subscription would receive.
func (ls *Listeners) Add(ctx context.Context, consumer, topic string, queue Waker, logger watermill.LoggerAdapter) *Listener {
	l := &Listener{consumer: consumer, topic: topic, queue: queue, logger: logger}

	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all = append(ls.all, l)

	context.AfterFunc(ctx, func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		ls.all = slices.DeleteFunc(ls.all, func(other *Listener) bool { return other == l })
	})
	return l
}

// forConsumer returns the consumer's listeners in a new slice. The caller must not hold ls.mu.
func (ls *Listeners) forConsumer(consumer string) []*Listener {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ls.all), func(l *Listener) bool { return l.consumer != consumer })
}

// Wake makes this process's subscriptions to a consumer check for due messages now, instead
// of at their next poll.
func (ls *Listeners) Wake(consumer string) {
	ls.AcceptedQueue(consumer).WakeUp()
	ls.wakeRetries(consumer, Waker.WakeUp)
}

// WakeUnblocked is like Wake, after a message has stopped blocking its ordering key. That happens often, so it causes
// the cheaper claim of [Waker.WakeAtCursors].
func (ls *Listeners) WakeUnblocked(consumer string) {
	ls.AcceptedQueue(consumer).WakeAtCursors()
	ls.wakeRetries(consumer, Waker.WakeAtCursors)
}

// A Waker is a queue whose engine can be woken.
type Waker interface {
	// WakeUp causes a claim that searches all rows.
	WakeUp()

	// WakeAtCursors causes a claim that continues at the queue's marks, the positions where its earlier claims stopped. A
	// mark never moves past a delayed or blocked row, so that claim still finds the row. Frequent events use it instead
	// of WakeUp, because a search of all rows is slow while a long-running transaction retains old index entries.
	WakeAtCursors()
}

// wakeRetries calls wake for each subscription to the consumer's retry queue. It also clears their noKeyedRetries flags,
// because the queue may have new rows.
func (ls *Listeners) wakeRetries(consumer string, wake func(Waker)) {
	for _, l := range ls.forConsumer(consumer) {
		l.noKeyedRetries.Store(false)
		wake(l.queue)
	}
}

// WakeBlocked wakes the subscribers of l's retry queue after accepted messages with ordering keys
// have finished, because retries with the same keys may have been blocked behind them. It does
// nothing if the retry queue is known to have no such retries, so that ordinary traffic causes no
// extra queries.
func (ls *Listeners) WakeBlocked(ctx context.Context, l *Listener) {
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
		ls.wakeRetries(l.consumer, Waker.WakeAtCursors)
		return
	}

	if found { // no such retry is due yet, so the next call must query again
		l.noKeyedRetries.Store(false)
	}
}

// findKeyedRetries reports whether a consumer's retry queue may have rows with an ordering key, and
// whether one of them may be due.
func (ls *Listeners) findKeyedRetries(ctx context.Context, consumer string) (found, due bool, err error) {
	queue := rowformat.RetryQueue(consumer)

	// has_due_keyed_row reads one row. It returns none only if the queue has no unclaimed row with an ordering key, and false
	// only if no such row is due.
	found, err = ls.db.RowInReadTx(ctx, "has_due_keyed_row", []any{queue}, &due)
	return found, due, err
}

// AfterPostpone is called after Postpone has committed a delayed retry. It makes an alarm wake this
// process's subscribers when the retry is due.
//
// If a subscriber has delivered the message, claim is its lease. Otherwise AfterPostpone warns if no
// subscription would receive the retry.
func (ls *Listeners) AfterPostpone(claim *rowclaim.Claim, r *record.Record, wait time.Duration) {
	if claim == nil {
		ls.warnIfTopicUnsubscribed(r)
	}

	alarms := ls.alarmsOf(r.Key.Consumer)
	wasAccepted := claim != nil && !claim.InRetryQueue
	if wasAccepted {
		alarms.accepted.add(wait)
	} else {
		alarms.retries.add(wait)
	}
}

// AfterBury is called after a message was marked as dead. If the message has an ordering key, it wakes
// the subscribers so that they deliver the next message with that key.
//
// For a message that came directly from a broker, it also warns if no subscription would receive a replay.
func (ls *Listeners) AfterBury(claim *rowclaim.Claim, r *record.Record) {
	if claim == nil && r.Origin.Broker {
		ls.warnIfTopicUnsubscribed(r)
	}
	if r.OrderingKey != "" {
		ls.WakeUnblocked(r.Key.Consumer)
	}
}

// warnIfTopicUnsubscribed logs a warning, once, if this process cannot deliver the failed message r again: it
// has inbox subscriptions for the message's consumer, but none for the message's topic.
func (ls *Listeners) warnIfTopicUnsubscribed(r *record.Record) {
	all := ls.forConsumer(r.Key.Consumer)
	if len(all) == 0 || slices.ContainsFunc(all, func(l *Listener) bool { return matchesTopic(l.topic, r.Topic) }) {
		return
	}

	// Any of the subscriptions could log the warning. Always choosing the first keeps the others from repeating it.
	all[0].topicWarning.Do(func() {
		logRetryTopicNotSubscribed.Log(all[0].logger,
			watermill.LogFields{"consumer": r.Key.Consumer, "topic": r.Topic, "subscribed_topic": all[0].topic})
	})
}

// matchesTopic reports whether a subscription with the given filter receives a row's topic. An empty filter or
// topic always matches. The row may hold the topic with escapes; see [inboxtx.WriteSeparately].
func matchesTopic(filter, topic string) bool {
	return filter == "" || topic == "" || topic == filter || topic == storage.EscapeASCII(filter)
}

// NoteKeyedRetry records that the consumer's retry queue may have a new row with an ordering key, so that
// [Listeners.WakeBlocked] resumes its checks.
func (ls *Listeners) NoteKeyedRetry(consumer string) {
	for _, l := range ls.forConsumer(consumer) {
		l.noKeyedRetries.Store(false)
	}
}

// WakeAfter wakes the subscribers of a queue, which can be a retry queue, when wait has passed.
func (ls *Listeners) WakeAfter(queue string, wait time.Duration) {
	alarms := ls.alarmsOf(rowformat.Consumer(queue))
	if rowformat.IsRetryQueue(queue) {
		alarms.retries.add(wait)
	} else {
		alarms.accepted.add(wait)
	}
}

// StartAlarms makes the consumer's alarms wake its queues whenever a retry is due, until stop is called.
func (ls *Listeners) StartAlarms(consumer string) (stop func()) {
	return ls.alarmsOf(consumer).subscribe()
}
