package rabbitmq

import (
	"math"
	"sync"
	"time"
)

// straggle is how long an ack may wait for earlier messages to finish, so that one AMQP ack can
// cover them all.
const straggle = 20 * time.Millisecond

// settler holds the methods of an AMQP channel that ack, nack or reject a delivery.
type settler interface {
	Ack(tag uint64, multiple bool) error
	Nack(tag uint64, multiple, requeue bool) error
	Reject(tag uint64, requeue bool) error
}

// acks combines acknowledgments and sends them to the broker.
//
// An AMQP ack with the multiple flag covers every delivery tag up to the given tag, but messages
// finish in any order. Only the tags below the oldest unfinished message can therefore share one
// ack. The other tags are acked individually after a short delay, or as soon as their number
// reaches half of the in-flight limit, because unacked messages use up the prefetch count.
//
// Send errors are ignored. They mean that the channel is closed, so the broker redelivers the
// messages.
type acks struct {
	channel settler
	window  int
	done    chan struct{}
	wake    chan struct{}
	over    chan struct{}

	sending sync.Mutex // held during a flush, and while acks are withheld

	mu    sync.Mutex
	open  map[uint64]struct{} // tags of messages that are being handled
	ready []uint64            // tags waiting to be acked
}

// These are the values of the multiple flag of an AMQP ack or nack.
const (
	onlyThisTag = false
	upToThisTag = true
)

func newAcks(channel settler, window int) *acks {
	a := &acks{
		channel: channel,
		window:  window,
		open:    map[uint64]struct{}{},
		done:    make(chan struct{}),
		wake:    make(chan struct{}, 1),
		over:    make(chan struct{}),
	}
	go a.run()
	return a
}

// handed records a message that is about to be handled. It must be called in tag order.
func (a *acks) handed(tag uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[tag] = struct{}{}
}

// ack queues the ack for a message that was handled.
func (a *acks) ack(tag uint64) {
	a.mu.Lock()
	delete(a.open, tag)
	a.ready = append(a.ready, tag)
	a.mu.Unlock()

	a.wakeSender()
}

// reject immediately sends basic.reject for a message that has failed, so that the failure counts
// toward a quorum queue's delivery limit. Since RabbitMQ 4.3, basic.nack does not count
// (https://www.rabbitmq.com/docs/4.3/nack).
func (a *acks) reject(tag uint64, requeue bool) {
	_ = a.channel.Reject(tag, requeue)
	a.settle(tag)
}

// giveBack immediately requeues a message that has not failed.
func (a *acks) giveBack(tag uint64) {
	const requeue = true
	_ = a.channel.Nack(tag, onlyThisTag, requeue)
	a.settle(tag)
}

// settle forgets a message that was nacked or rejected. One ack may now cover the queued acks of
// later messages.
func (a *acks) settle(tag uint64) {
	a.mu.Lock()
	delete(a.open, tag)
	a.mu.Unlock()

	a.wakeSender()
}

// wakeSender makes run check the queued acks.
func (a *acks) wakeSender() {
	select {
	case a.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// run sends the queued acks whenever it is woken. Acks that are queued during a send are combined
// in the next send.
func (a *acks) run() {
	defer close(a.over)

	timer := time.NewTimer(straggle)
	defer timer.Stop()

	hadDelayedAcks := false
	for {
		late := false
		select {
		case <-a.wake:
		case <-timer.C:
			late = true
		case <-a.done:
			late = true // no later flush follows
			a.flush(late)
			return
		}

		// The delay counts from the first ack that has to wait, so later acks do not extend it.
		hasDelayedAcks := a.flush(late)
		if hasDelayedAcks && !hadDelayedAcks {
			timer.Reset(straggle)
		}
		hadDelayedAcks = hasDelayedAcks
	}
}

// flush sends the queued acks, and reports whether any remain queued. One ack with the multiple
// flag covers the delivery tags below the oldest unfinished message. The other tags stay queued,
// unless late is true or their number reaches half of the in-flight limit. They are then acked
// individually.
func (a *acks) flush(late bool) (left bool) {
	a.sending.Lock()
	defer a.sending.Unlock()

	upTo, single, left := a.collect(late)
	if upTo > 0 {
		_ = a.channel.Ack(upTo, upToThisTag)
	}

	for _, tag := range single {
		_ = a.channel.Ack(tag, onlyThisTag)
	}

	return left
}

func (a *acks) collect(late bool) (upTo uint64, single []uint64, left bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	first := uint64(math.MaxUint64)
	for tag := range a.open {
		first = min(first, tag)
	}

	behind := a.ready[:0]
	for _, tag := range a.ready {
		if tag < first {
			upTo = max(upTo, tag)
		} else {
			behind = append(behind, tag)
		}
	}

	if late || 2*len(behind) >= a.window {
		a.ready = nil
		return upTo, behind, false
	}

	a.ready = behind
	return upTo, nil, len(behind) > 0
}

// idle reports whether every handed message has been acked or nacked.
func (a *acks) idle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.open) == 0
}

// withhold stops sending acks until release is called. It returns the number of messages that the
// broker has delivered and that are not yet acked.
func (a *acks) withhold() (unacked int, release func()) {
	a.sending.Lock()
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.open) + len(a.ready), a.sending.Unlock
}

// close sends the remaining acks and stops run.
func (a *acks) close() {
	close(a.done)
	<-a.over
}
