package kafka

import (
	"context"
	"time"
)

// nackDelay is the wait before a nacked message is delivered again. It grows with the number of waiting
// messages, so that about InFlight of them are repeated in that time and the others can still run.
const nackDelay = 100 * time.Millisecond

// Batches keep hundreds of messages unacked. A goroutine for each would cost several context switches per
// message, and would make the runtime start the handlers' goroutines with stacks that are too small.
const (
	maxWatchers = 32 // further messages are polled
	ackPoll     = 2 * time.Millisecond
	nackPolls   = 10  // nacks are rare, so they are checked less often
	maxAckPolls = 100 // a slower message gets a goroutine
)

// sent is a delivery that awaits its ack.
type sent struct {
	record        *record
	acked, nacked <-chan struct{}
	cancel        context.CancelFunc
	polls         int
}

// watch settles d in the background.
func (q *subscription) watch(d sent) {
	if q.watchers.Load() >= maxWatchers {
		select {
		case q.polled <- d:
			return
		default:
		}
	}
	q.startWatcher(d)
}

func (q *subscription) startWatcher(d sent) {
	q.watchers.Add(1)
	select {
	case q.unacked <- d:
	default:
		q.deliveries.Go(func() { q.awaitAcks(d) })
	}
}

// pollAcks settles the deliveries from q.polled.
func (q *subscription) pollAcks() {
	var pending []sent
	for {
		if len(pending) == 0 {
			select {
			case d := <-q.polled:
				pending = append(pending, d)
			case <-q.ended:
				return
			}
		}

		time.Sleep(ackPoll)
		for range len(q.polled) {
			pending = append(pending, <-q.polled)
		}

		kept := pending[:0]
		ending := q.ctx.Err() != nil
		for _, d := range pending {
			d.polls++
			switch {
			case isClosed(d.acked):
				d.cancel()
				q.scheduler.finish(d.record)
			case ending, d.polls == maxAckPolls, d.polls%nackPolls == 0 && isClosed(d.nacked):
				q.startWatcher(d)
			default:
				kept = append(kept, d)
			}
		}

		clear(pending[len(kept):])
		pending = kept
	}
}

// awaitAcks settles d, and then further deliveries. A new goroutine for each would start with a stack
// as large as those of the handlers.
func (q *subscription) awaitAcks(d sent) {
	for {
		acked := q.awaitAck(d)
		surplus := q.watchers.Add(-1) >= maxWatchers && q.forBatches
		d.cancel()

		if !acked {
			q.redeliver(d.record)
			return
		}

		q.scheduler.finish(d.record)
		if surplus {
			return
		}

		select {
		case d = <-q.unacked:
		case <-q.ended:
			return
		}
	}
}

// awaitAck keeps waiting after a revocation. If the partition returns, the record's redelivery must not
// run beside a handler that ignores its context.
func (q *subscription) awaitAck(d sent) (acked bool) {
	select {
	case <-d.acked:
		return true
	case <-d.nacked:
	case <-q.ended:
	}
	return false
}

func (q *subscription) redeliver(r *record) {
	q.scheduler.fail(r)
	delay := nackDelay * time.Duration(1+(q.nacked.Add(1)-1)/int64(q.inFlight()))
	defer q.nacked.Add(-1)
	r.nacks++
	if sleep(r.partition.ctx, delay) {
		q.scheduler.retry(r)
	}
}
