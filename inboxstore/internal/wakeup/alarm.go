package wakeup

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"time"
)

const (
	// alarmTick is the longest time by which a wake-up is late.
	alarmTick = 10 * time.Millisecond
	// maxAlarmWords limits an alarm to 64 KiB, which covers every tick of the next 43 minutes. If the alarm is full,
	// the latest times are dropped, and polling finds their retries.
	maxAlarmWords = 4096
)

// An alarm wakes a queue's subscribers whenever a retry is due. It has one timer, for the earliest
// time. The later times are bits in a sparse bitmap, so retries that are due in the same tick share
// a bit. The timer runs only while the queue has subscriptions.
type alarm struct {
	wake func()

	mu            sync.Mutex
	epoch         time.Time     // next and later are offsets from epoch
	next          time.Duration // the earliest time, or 0 if no retry is waiting
	later         []alarmWord   // the other times, rounded up to ticks and sorted by index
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

	// Without subscriptions, no timer removes the times that have passed, so they are removed here.
	if a.subscriptions == 0 {
		a.removePassed()
	}

	// An empty alarm holds no offsets, so its epoch can move to the present.
	if a.next == 0 {
		a.epoch = time.Now()
	}

	due := time.Since(a.epoch) + wait

	// due is negative only if the sum has overflowed, which takes a wait of about 292 years. A time that equals a.next
	// already has its wake-up.
	if due <= 0 || due == a.next {
		return
	}

	if a.next != 0 && due > a.next {
		a.addLater(due)
		return
	}

	// due is the new earliest time. The former one moves to the bitmap.
	if a.next != 0 {
		a.addLater(a.next)
	}
	a.next = due
	a.resetTimer()
}

// addLater adds due to the bitmap a.later. It rounds up to the next tick, so that the wake-up is never early. The caller
// holds a.mu.
func (a *alarm) addLater(due time.Duration) {
	tick := int64((due-1)/alarmTick) + 1
	i, found := slices.BinarySearchFunc(a.later, tick/64, func(w alarmWord, index int64) int {
		return cmp.Compare(w.index, index)
	})
	if !found {
		// The alarm is full, and due is later than all of its times. Polling finds that retry.
		if i == maxAlarmWords {
			return
		}

		kept := a.later[:min(len(a.later), maxAlarmWords-1)] // a full alarm drops its latest word
		a.later = slices.Insert(kept, i, alarmWord{index: tick / 64})
	}

	a.later[i].ticks |= 1 << (tick % 64)
}

// removePassed removes the times that have passed, and reports whether there were any.
//
// It advances a.next to the earliest time that remains. The caller holds a.mu.
func (a *alarm) removePassed() (removed bool) {
	now := time.Since(a.epoch)
	for a.next != 0 && a.next <= now {
		removed = true
		if len(a.later) == 0 {
			a.next = 0
			a.later = nil
			continue
		}

		// The earliest remaining time is the lowest bit of the first word.
		w := &a.later[0]
		a.next = time.Duration(w.index*64+int64(bits.TrailingZeros64(w.ticks))) * alarmTick

		w.ticks &= w.ticks - 1 // clears the lowest bit
		if w.ticks == 0 {
			a.later = a.later[1:]
		}
	}

	return removed
}

// resetTimer replaces the timer with one for the earliest time, if the queue has subscriptions. The caller holds a.mu.
func (a *alarm) resetTimer() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
	if a.next != 0 && a.subscriptions > 0 {
		const sameSubscriptions = 0
		a.timer = time.AfterFunc(a.next-time.Since(a.epoch), func() { a.update(sameSubscriptions) })
	}
}

// update changes the number of subscriptions by delta, and wakes them if a retry has become due.
//
// It also sets the timer for the next time.
func (a *alarm) update(delta int) {
	a.mu.Lock()
	a.subscriptions += delta
	mustWake := a.removePassed() && a.subscriptions > 0
	a.resetTimer()
	a.mu.Unlock()

	if mustWake {
		a.wake()
	}
}
