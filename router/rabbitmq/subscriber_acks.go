package rabbitmq

import (
	"math"
	"sync"
	"time"
)

// maxAckDelay is how long an ack may wait for earlier messages to finish, so that one AMQP ack can
// cover them all.
const maxAckDelay = 20 * time.Millisecond

// acknowledger holds the methods of an AMQP channel that ack, nack or reject a delivery.
type acknowledger interface {
	Ack(tag uint64, multiple bool) error
	Nack(tag uint64, multiple, requeue bool) error
	Reject(tag uint64, requeue bool) error
}

// ackBatcher combines acknowledgments and sends them to the broker.
//
// An AMQP ack with the multiple flag covers every delivery tag up to the given tag, but messages
// finish in any order. Only the tags below the oldest unfinished message can therefore share one
// ack. The other tags are acked individually after a short delay, or as soon as their number
// reaches half of the in-flight limit, because unacked messages use up the prefetch count.
//
// Send errors are ignored. They mean that the channel is closed, so the broker redelivers the
// messages.
type ackBatcher struct {
	channel       acknowledger
	inFlightLimit int
	stop          chan struct{} // closed to end run
	wake          chan struct{} // tells run that a message has finished
	stopped       chan struct{} // closed when run has returned

	sendMu sync.Mutex // held during a flush, and while acks are withheld

	mu         sync.Mutex
	unfinished map[uint64]struct{} // tags of messages that are being handled
	queued     []uint64            // tags waiting to be acked
}

// These are the values of the multiple flag of an AMQP ack or nack.
const (
	onlyThisTag = false
	upToThisTag = true
)

// newAckBatcher starts the goroutine that sends the acks. The caller must call close to end it.
func newAckBatcher(channel acknowledger, inFlightLimit int) *ackBatcher {
	a := &ackBatcher{
		channel:       channel,
		inFlightLimit: inFlightLimit,
		unfinished:    map[uint64]struct{}{},
		stop:          make(chan struct{}),
		wake:          make(chan struct{}, 1),
		stopped:       make(chan struct{}),
	}
	go a.run()
	return a
}

// track records a message that is about to be handled, so that no ack of a later message covers it.
// It must be called in tag order.
func (a *ackBatcher) track(tag uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unfinished[tag] = struct{}{}
}

// ack queues the ack for a message that was handled.
func (a *ackBatcher) ack(tag uint64) {
	a.mu.Lock()
	delete(a.unfinished, tag)
	a.queued = append(a.queued, tag)
	a.mu.Unlock()

	a.wakeSender()
}

// reject immediately sends basic.reject for a message that has failed, so that the failure counts
// toward a quorum queue's delivery limit. Since RabbitMQ 4.3, basic.nack does not count
// (https://www.rabbitmq.com/docs/4.3/nack).
func (a *ackBatcher) reject(tag uint64, requeue bool) {
	_ = a.channel.Reject(tag, requeue)
	a.untrack(tag)
}

// requeue immediately requeues a message that has not failed.
func (a *ackBatcher) requeue(tag uint64) {
	const requeue = true
	_ = a.channel.Nack(tag, onlyThisTag, requeue)
	a.untrack(tag)
}

// untrack stops tracking a message that was nacked or rejected, and wakes run, because one ack may now cover the
// queued acks of later messages. Call it only after the nack is sent. Otherwise such an ack could overtake the
// nack, and the broker would treat the message as handled.
func (a *ackBatcher) untrack(tag uint64) {
	a.mu.Lock()
	delete(a.unfinished, tag)
	a.mu.Unlock()

	a.wakeSender()
}

// wakeSender makes run check the queued acks.
func (a *ackBatcher) wakeSender() {
	select {
	case a.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// run sends the queued acks whenever it is woken. Acks that are queued during a send are combined in the next send. If
// an ack has to wait behind an unfinished message, run starts a timer of maxAckDelay, and sends all queued acks when
// the timer fires.
func (a *ackBatcher) run() {
	defer close(a.stopped)

	// The timer can also fire when no ack is waiting. That flush sends nothing.
	timer := time.NewTimer(maxAckDelay)
	defer timer.Stop()

	hadDelayedAcks := false
	for {
		sendAll := false
		select {
		case <-a.wake:
		case <-timer.C:
			sendAll = true
		case <-a.stop:
			sendAll = true // no later flush follows
			a.flush(sendAll)
			return
		}

		// The delay counts from the first ack that has to wait, so later acks do not extend it.
		hasDelayedAcks := a.flush(sendAll)
		if hasDelayedAcks && !hadDelayedAcks {
			timer.Reset(maxAckDelay)
		}
		hadDelayedAcks = hasDelayedAcks
	}
}

// flush sends the queued acks, and reports whether any remain queued. One ack with the multiple
// flag covers the delivery tags below the oldest unfinished message. The other tags stay queued,
// unless sendAll is true or their number reaches half of the in-flight limit. They are then acked
// individually.
func (a *ackBatcher) flush(sendAll bool) (hasDelayed bool) {
	a.sendMu.Lock()
	defer a.sendMu.Unlock()

	upTo, single, hasDelayed := a.takeDue(sendAll)
	if upTo > 0 {
		_ = a.channel.Ack(upTo, upToThisTag)
	}

	for _, tag := range single {
		_ = a.channel.Ack(tag, onlyThisTag)
	}

	return hasDelayed
}

// takeDue removes the acks that flush must send from a.queued. One ack covers all tags up to upTo, which is 0 if there
// are none. The tags in single are higher than that of an unfinished message, so each needs a separate ack. hasDelayed
// reports whether any acks remain queued.
func (a *ackBatcher) takeDue(sendAll bool) (upTo uint64, single []uint64, hasDelayed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	oldestUnfinished := uint64(math.MaxUint64)
	for tag := range a.unfinished {
		oldestUnfinished = min(oldestUnfinished, tag)
	}

	afterUnfinished := a.queued[:0]
	for _, tag := range a.queued {
		if tag < oldestUnfinished {
			upTo = max(upTo, tag)
		} else {
			afterUnfinished = append(afterUnfinished, tag)
		}
	}

	// Delayed acks occupy the prefetch window. If too many were delayed, the broker would stop sending messages.
	if sendAll || 2*len(afterUnfinished) >= a.inFlightLimit {
		a.queued = nil
		return upTo, afterUnfinished, false
	}

	a.queued = afterUnfinished
	return upTo, nil, len(afterUnfinished) > 0
}

// allFinished reports whether every tracked message has been acked or nacked.
func (a *ackBatcher) allFinished() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.unfinished) == 0
}

// withholdAcks stops sending acks until release is called, by holding the lock that flush needs. It returns the number
// of messages that were passed to track and that the broker still counts as unacked.
//
// [consumer.cancelIfPaused] uses it before it cancels a consumer. Without acks, the broker reaches the prefetch count
// and sends nothing more, so no message is in transit during the cancel.
func (a *ackBatcher) withholdAcks() (unacked int, release func()) {
	a.sendMu.Lock()
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.unfinished) + len(a.queued), a.sendMu.Unlock
}

// close sends the remaining acks and stops run.
func (a *ackBatcher) close() {
	close(a.stop)
	<-a.stopped
}
