package inboxstore

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// retryListener is one subscription to a retry queue.
type retryListener struct {
	consumer, topic string
	queue           retryQueue
	logger          watermill.LoggerAdapter
	drained         atomic.Bool // the retry queue had no row with an ordering key, and this process has not added to it since
	warned          sync.Once
}

// listeners holds a store's subscriptions in this process, so that they can be woken. Other
// processes rely on notifications and polling; see [watchedQueue].
type listeners struct {
	accepted func(consumer string) waker // returns the queue of accepted messages

	mu     sync.Mutex
	all    []*retryListener
	alarms map[string]queueAlarms // by consumer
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
			accepted: &alarm{wake: func() { wakeAtMarks(ls.accepted(consumer)) }},
			retries:  &alarm{wake: func() { ls.wakeRetries(consumer, wakeAtMarks) }},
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

func (ls *listeners) add(l *retryListener) (remove func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all = append(ls.all, l)
	return func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		ls.all = slices.DeleteFunc(ls.all, func(other *retryListener) bool { return other == l })
	}
}

func (ls *listeners) of(consumer string) []*retryListener {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ls.all), func(l *retryListener) bool { return l.consumer != consumer })
}

// wake makes this process's subscriptions to a consumer check for due messages now, instead
// of at their next poll.
func (ls *listeners) wake(consumer string) {
	ls.accepted(consumer).WakeUp()
	ls.wakeRetries(consumer, waker.WakeUp)
}

// unblocked is like wake, after a message has stopped blocking its ordering key.
func (ls *listeners) unblocked(consumer string) {
	wakeAtMarks(ls.accepted(consumer))
	ls.wakeRetries(consumer, wakeAtMarks)
}

// A waker is a queue whose WakeUp causes a claim that searches all rows.
type waker interface{ WakeUp() }

// wakeAtMarks causes a claim that continues at the queue's marks, which do not pass delayed or blocked rows. Frequent
// events use it instead of WakeUp, because a search of all rows is slow beside an old snapshot.
func wakeAtMarks(queue waker) {
	wake := storeapi.OutboxOf(queue).Wake
	if wake == nil { // a queue in memory has no marks
		queue.WakeUp()
		return
	}

	select {
	case wake <- struct{}{}:
	default:
	}
}

func (ls *listeners) wakeRetries(consumer string, wake func(waker)) {
	for _, l := range ls.of(consumer) {
		l.drained.Store(false)
		wake(l.queue)
	}
}

// wakeBlocked wakes the subscribers of the retry queue after accepted messages with ordering keys
// have finished, because retries with the same keys may have been blocked behind them. It does
// nothing if the retry queue is known to have no such retries, so that ordinary traffic causes no
// extra queries.
func (l *retryListener) wakeBlocked(ctx context.Context, store *components) {
	if l.drained.Swap(true) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	found, due, err := keyedRetries(ctx, store, l.consumer)
	mayBeDue := err != nil || due // after a failed query, waking is the safe choice
	if mayBeDue {
		store.listeners.wakeRetries(l.consumer, wakeAtMarks)
		return
	}

	if found {
		l.drained.Store(false)
	}
}

// keyedRetries reports whether a consumer's retry queue may have rows with an ordering key, and
// whether one of them may be due.
func keyedRetries(ctx context.Context, store *components, consumer string) (found, due bool, err error) {
	queue := rowformat.RetryQueue(consumer)
	s, ok := store.queue.(*sqlQueue)
	if !ok || !s.sql.firstKeyed {
		stats, err := store.queue.stats(ctx, queue)
		found = stats.Pending+stats.Leased > 0
		return found, found, err
	}

	found, err = s.db.ReadRow(ctx, "first_keyed", []any{queue}, &due)
	return found, due, err
}

// scheduled is called after Postpone has committed a delayed retry. It makes an alarm wake this
// process's subscribers when the retry is due.
func (ls *listeners) scheduled(held *rowClaim, r *record, wait time.Duration) {
	if held != nil {
		held.transitioned()
	} else {
		ls.warnOfTopic(r)
	}

	if alarms := ls.alarmsOf(r.key.Consumer); held != nil && !held.inRetryQueue {
		alarms.accepted.add(wait)
	} else {
		alarms.retries.add(wait)
	}
}

// buried is called after a message was marked as dead. If the message has an ordering key, it wakes
// the subscribers so that they deliver the next message with that key.
func (ls *listeners) buried(held *rowClaim, r *record) {
	if held != nil {
		held.transitioned()
	} else if r.origin.Broker {
		ls.warnOfTopic(r)
	}
	if r.orderingKey != "" {
		ls.unblocked(r.key.Consumer)
	}
}

// warnOfTopic logs a warning, once, if this process cannot deliver the failed message r again: it
// has inbox subscriptions for the message's consumer, but none for the message's topic.
func (ls *listeners) warnOfTopic(r *record) {
	all := ls.of(r.key.Consumer)
	if len(all) == 0 || slices.ContainsFunc(all, func(l *retryListener) bool { return matchesTopic(l.topic, r.topic) }) {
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

const (
	// alarmTick is the longest time by which a wake-up is late.
	alarmTick = 10 * time.Millisecond
	// maxAlarmWords limits an alarm to 64 KiB, which covers every tick of the next 43 minutes. If it is
	// full, the latest times are dropped, and polling finds their retries.
	maxAlarmWords = 4096
)

// An alarm wakes a queue's subscribers whenever a retry is due. It has one timer, for the earliest
// time. The later times are bits in a sparse bitmap, so retries that are due in the same tick share
// a bit. The timer runs only while the queue has subscriptions.
type alarm struct {
	wake func()

	mu            sync.Mutex
	start         time.Time     // next and later are offsets from start
	next          time.Duration // 0 if no retry is waiting
	later         []alarmWord   // sorted
	subscriptions int
	timer         *time.Timer
}

// alarmWord holds 64 ticks of the bitmap, starting at tick 64×index.
type alarmWord struct {
	index int64
	ticks uint64
}

// add schedules a wake-up after wait, which must be positive.
func (a *alarm) add(wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.subscriptions == 0 {
		a.expire()
	}
	if a.next == 0 {
		a.start = time.Now()
	}

	due := time.Since(a.start) + wait
	if due <= 0 || due == a.next { // due overflows after 292 years
		return
	}

	if a.next != 0 && due > a.next {
		a.mark(due)
		return
	}

	// due is the new earliest time. The former one moves to the bitmap.
	if a.next != 0 {
		a.mark(a.next)
	}
	a.next = due
	a.reset()
}

// mark sets the bit of the first tick that is not before due.
func (a *alarm) mark(due time.Duration) {
	tick := int64((due-1)/alarmTick) + 1
	i, found := slices.BinarySearchFunc(a.later, tick/64, func(w alarmWord, index int64) int {
		return cmp.Compare(w.index, index)
	})
	if !found {
		if i == maxAlarmWords {
			return
		}

		kept := a.later[:min(len(a.later), maxAlarmWords-1)] // a full alarm drops its latest word
		a.later = slices.Insert(kept, i, alarmWord{index: tick / 64})
	}

	a.later[i].ticks |= 1 << (tick % 64)
}

// expire removes the times that have passed, and reports whether there were any.
func (a *alarm) expire() (expired bool) {
	now := time.Since(a.start)
	for a.next != 0 && a.next <= now {
		expired = true
		if len(a.later) == 0 {
			a.next = 0
			a.later = nil
			continue
		}

		w := &a.later[0]
		a.next = time.Duration(w.index*64+int64(bits.TrailingZeros64(w.ticks))) * alarmTick

		w.ticks &= w.ticks - 1 // clears the lowest bit
		if w.ticks == 0 {
			a.later = a.later[1:]
		}
	}

	return expired
}

// reset replaces the timer with one for the earliest time, if the queue has subscriptions.
func (a *alarm) reset() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
	if a.next != 0 && a.subscriptions > 0 {
		a.timer = time.AfterFunc(a.next-time.Since(a.start), func() { a.update(0) })
	}
}

// update changes the number of subscriptions by delta, and wakes them if a retry has become due.
func (a *alarm) update(delta int) {
	a.mu.Lock()
	a.subscriptions += delta
	due := a.expire() && a.subscriptions > 0
	a.reset()
	a.mu.Unlock()
	if due {
		a.wake()
	}
}
