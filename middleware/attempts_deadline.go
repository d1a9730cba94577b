package middleware

import (
	"bytes"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// This file keeps a redelivery from overtaking the delivery that has missed its ack deadline:
//
//  1. The deadline expires. The subscriber cancels the delivery, and the broker redelivers the message.
//  2. The expired delivery rolls back, which releases the inbox row, and then begins to record its failure.
//  3. The redelivery finds neither an inbox row nor that failure. It would run the handler during the backoff, or
//     after the last attempt.
//
// The redelivery therefore waits for the expired delivery, if both are in this process.

// timedDelivery is an unfinished delivery that has an ack deadline.
type timedDelivery struct {
	delivery *delivery.Delivery
	failing  atomic.Bool   // the handler has returned, and the failure is being stored
	done     chan struct{} // closed when the delivery has ended

	followsTimeout bool // the delivery has waited for a delivery that missed its deadline
}

// timedDeliveries holds the latest timedDelivery of each message.
type timedDeliveries struct {
	mu    sync.Mutex
	byKey map[inbox.Key]*timedDelivery
}

// add registers d under key and returns nil. If another delivery is registered there, add changes nothing and returns
// that delivery. The exception is replace, which d overwrites: the caller has already waited for it, or need not wait
// for it.
func (s *timedDeliveries) add(key inbox.Key, d, replace *timedDelivery) *timedDelivery {
	s.mu.Lock()
	defer s.mu.Unlock()

	if earlier := s.byKey[key]; earlier != nil && earlier != replace {
		return earlier
	}

	if s.byKey == nil {
		s.byKey = map[inbox.Key]*timedDelivery{}
	}

	s.byKey[key] = d
	return nil
}

// remove unregisters d, unless a later delivery has replaced it, and wakes the deliveries that wait for d.
func (s *timedDeliveries) remove(key inbox.Key, d *timedDelivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[key] == d {
		delete(s.byKey, key)
	}
	close(d.done)
}

// errOverlap nacks a redelivery that is interrupted in [ackDeadline.awaitEarlier].
var errOverlap = fmt.Errorf("%w while waiting for an earlier delivery of the message", inbox.ErrInterrupted)

// ackDeadline handles the ack deadline of one delivery.
type ackDeadline struct {
	*job
	timed *timedDelivery // nil without an ack deadline
}

// applies reports whether the subscriber cancels the delivery if its ack is overdue. It is false for a stored message,
// which has a lease instead, and outside package router, where the subscription is unknown.
func (e *ackDeadline) applies() bool {
	d := e.record.Delivery
	if d.FromInbox || d.Subscription == nil {
		return false
	}
	_, limited := d.Deadline()
	return limited || d.CancelsAtDeadline
}

// awaitEarlier waits for this process's earlier delivery of the message, and registers e.timed in its place. It returns
// false, without registering, if the delivery is interrupted first. holdUntil is the latest time until which this
// delivery may wait unacked; see [RetryPolicy.Hold].
func (e *ackDeadline) awaitEarlier(holdUntil time.Time) bool {
	e.timed = &timedDelivery{delivery: e.record.Delivery, done: make(chan struct{})}
	key := messageKey(e.record.Key)

	// Another redelivery can register itself during the wait, and is then awaited too.
	var earlier *timedDelivery
	for {
		earlier = e.unfinished.add(key, e.timed, earlier)
		if earlier == nil {
			return true
		}

		if e.mayBeRedeliveryOf(earlier.delivery) && !e.await(earlier, holdUntil) {
			return false
		}
	}
}

// await waits for one earlier delivery to end, or for the limit below. It returns false if this delivery is
// interrupted. Otherwise it notes in e.timed whether the earlier delivery has missed its deadline.
func (e *ackDeadline) await(earlier *timedDelivery, holdUntil time.Time) bool {
	// This wait is limited, so that a handler that never returns does not block its message. It takes at most half of
	// this delivery's remaining time, which leaves the other half for the handler.
	wait := time.Until(holdUntil)
	if end, ok := e.ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	timeutil.Sleep(e.ctx, wait, earlier.done, e.policy.Ending)

	// If the earlier handler has returned and its failure is being stored, the wait continues beyond that limit. The
	// handler cannot hang any more, and this delivery must see the failure before it runs.
	if earlier.failing.Load() {
		select {
		case <-earlier.done:
		case <-e.ctx.Done():
		case <-e.policy.Ending:
		}
	}

	select {
	case <-e.ctx.Done():
		return false
	case <-e.policy.Ending:
		return false
	default:
	}

	// [ackDeadline.matchOverdue] needs this fact to recognize the delivery as a repetition of the expired delivery.
	e.timed.followsTimeout = e.timed.followsTimeout || earlier.delivery.MissedAckDeadline()
	return true
}

// leave unregisters the delivery that awaitEarlier has registered, and wakes the redeliveries that wait for it.
func (e *ackDeadline) leave() { e.unfinished.remove(messageKey(e.record.Key), e.timed) }

// setFailing records whether this delivery is storing a failure, for which its redelivery must wait.
func (e *ackDeadline) setFailing(failing bool) {
	if e.timed != nil {
		e.timed.failing.Store(failing)
	}
}

// mayBeRedeliveryOf reports whether this delivery can be the redelivery of an earlier delivery with its ID. If a
// middleware sets the real ID, unrelated messages arrive with the same ID, and must not spend their deadlines waiting.
func (e *ackDeadline) mayBeRedeliveryOf(earlier *delivery.Delivery) bool {
	a := earlier.Original
	b := e.record.Delivery.Original
	if !bytes.Equal(a.Payload, b.Payload) {
		return false
	}
	if !maps.Equal(transport.StableMetadata(a.Metadata), transport.StableMetadata(b.Metadata)) {
		return false
	}

	// If the ID is missing, or a middleware changes IDs, equal content does not prove that the messages are the same.
	// The delivery then waits only if the earlier deadline has expired, which makes the broker redeliver.
	hasRealID := e.record.Key.MessageID != "" && !e.record.Changes.ID.Load()
	return hasRealID || earlier.MissedAckDeadline()
}
