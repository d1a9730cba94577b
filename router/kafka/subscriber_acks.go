package kafka

import (
	"context"
	"time"
)

// This file waits for the acks and nacks of delivered messages, and reports them to the scheduler. A
// watcher is a goroutine that waits for one message at a time. If a subscription for batches already has
// many busy watchers, a single goroutine polls its further messages instead.

// nackDelay is the wait before a nacked message is delivered again. scheduleRedelivery multiplies it
// if many nacked messages are waiting.
const nackDelay = 100 * time.Millisecond

// Batches keep hundreds of messages unacked. A goroutine for each would cost several context switches per message.
// The Go runtime also sizes a new goroutine's stack by the average of the existing stacks. Hundreds of small stacks
// would lower that average, so every handler's stack would have to grow by copying.
const (
	maxWatchers       = 32 // further messages are polled
	ackPollInterval   = 2 * time.Millisecond
	pollsPerNackCheck = 10  // nacks are rare, so they are checked less often
	maxAckPolls       = 100 // a slower message gets a goroutine
)

// pendingAck is a delivery that awaits its ack.
type pendingAck struct {
	record        *record
	acked, nacked <-chan struct{}
	cancel        context.CancelFunc // cancels the message's context
	polls         int                // how often the poller has checked it
}

// watchForAck passes a delivery to a watcher, or to the poller if maxWatchers are busy. Only a subscription for batches
// has a poller; otherwise q.toPoller is nil. watchForAck does not block.
func (q *subscription) watchForAck(d pendingAck) {
	if q.busyWatchers.Load() >= maxWatchers {
		select {
		case q.toPoller <- d:
			return
		default: // the poller is full, or the subscription has none
		}
	}

	q.assignToWatcher(d)
}

// assignToWatcher passes a delivery to an idle watcher, or else to a new one. The watcher counts in q.busyWatchers
// until it has the delivery's result.
func (q *subscription) assignToWatcher(d pendingAck) {
	q.busyWatchers.Add(1)
	select {
	case q.toWatcher <- d:
	default:
		q.goroutines.Go(func() { q.runWatcher(d) })
	}
}

// pollAcks checks the deliveries from q.toPoller at short intervals, until the subscription has ended.
func (q *subscription) pollAcks() {
	var pending []pendingAck
	for {
		if len(pending) == 0 {
			select {
			case d := <-q.toPoller:
				pending = append(pending, d)
			case <-q.lastCommitDone: // the subscription has ended, and can commit no more acks
				return
			}
		}

		time.Sleep(ackPollInterval)
		for range len(q.toPoller) {
			pending = append(pending, <-q.toPoller)
		}

		pending = q.pollOnce(pending)
	}
}

// pollOnce finishes the acked deliveries, and passes nacked and slow ones to a watcher. It returns
// the others, in the same array.
func (q *subscription) pollOnce(pending []pendingAck) []pendingAck {
	stillPending := pending[:0]
	ending := q.ctx.Err() != nil

	for _, d := range pending {
		d.polls++

		if isClosed(d.acked) {
			d.cancel()
			q.scheduler.finishAcked(d.record)
			continue
		}

		// Only a watcher handles a nack or the end of the subscription. The delay after a nack would block the
		// poller.
		slow := d.polls == maxAckPolls
		nacked := d.polls%pollsPerNackCheck == 0 && isClosed(d.nacked)
		if ending || slow || nacked {
			q.assignToWatcher(d)
			continue
		}

		stillPending = append(stillPending, d)
	}

	clear(pending[len(stillPending):]) // the array must not keep finished records in memory
	return stillPending
}

// runWatcher is the body of a watcher. It waits for the result of d and reports it to the scheduler. After an ack,
// it waits for another delivery from q.toWatcher. After a nack, it waits out the redelivery delay and ends.
//
// Watchers are reused, because a new goroutine's stack has the average size of the existing stacks. While there are
// few watchers, the handlers' large stacks dominate that average, so each new watcher would allocate a large stack.
func (q *subscription) runWatcher(d pendingAck) {
	for {
		acked := q.awaitAck(d)
		otherWatchers := q.busyWatchers.Add(-1)
		d.cancel()

		if !acked {
			q.scheduleRedelivery(d.record)
			return
		}

		q.scheduler.finishAcked(d.record)

		// While maxWatchers others are busy, a subscription for batches sends new deliveries to the poller, so this
		// watcher is not needed.
		surplus := otherWatchers >= maxWatchers && q.forBatches
		if surplus {
			return
		}

		select {
		case d = <-q.toWatcher:
		case <-q.lastCommitDone:
			return
		}
	}
}

// awaitAck reports whether d is acked. It returns false after a nack, or when the subscription has ended.
//
// It keeps waiting after the partition is revoked. If the partition returns, the record's redelivery
// must not run beside a handler that ignores its context.
func (q *subscription) awaitAck(d pendingAck) (acked bool) {
	select {
	case <-d.acked:
		return true
	case <-d.nacked:
	case <-q.lastCommitDone:
	}
	return false
}

// scheduleRedelivery frees the slot of a record that was not acked, and lets the record start again after a delay. The
// record blocks its key meanwhile. If the partition's context is canceled first, the record does not start again.
//
// scheduleRedelivery also counts the nack in r.nacks, which marks the next delivery as a redelivery.
func (q *subscription) scheduleRedelivery(r *record) {
	q.scheduler.endWithoutAck(r)

	othersWaiting := q.awaitingRedelivery.Add(1) - 1
	defer q.awaitingRedelivery.Add(-1)

	// The subscription has inFlightLimit slots for unacked records. With a fixed delay, many failing records would
	// occupy all of them. The delay therefore grows, so that about inFlightLimit records restart per nackDelay.
	delay := nackDelay * time.Duration(1+othersWaiting/int64(q.inFlightLimit()))
	r.nacks++

	if sleep(r.partition.ctx, delay) {
		q.scheduler.requeue(r)
	}
}
