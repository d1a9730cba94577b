package attempts

import (
	"bytes"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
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
	delivery       *delivery.Delivery
	storingFailure atomic.Bool   // the handler has returned, and the failure is being stored
	done           chan struct{} // closed when the delivery has ended

	waitedForOverdue bool // the delivery has waited for a delivery that missed its deadline
}

// timedDeliveries holds the latest timedDelivery of each message.
type timedDeliveries struct {
	mu    sync.Mutex
	byKey map[inbox.Key]*timedDelivery
}

// register stores d under key and returns nil. If another delivery is registered there, register changes nothing and
// returns that delivery. The exception is the delivery replace, which d overwrites. It is nil, or a delivery for which
// the caller no longer needs to wait.
func (s *timedDeliveries) register(key inbox.Key, d, replace *timedDelivery) *timedDelivery {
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

// unregister removes d, unless a later delivery has replaced it, and wakes the deliveries that wait for d.
func (s *timedDeliveries) unregister(key inbox.Key, d *timedDelivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[key] == d {
		delete(s.byKey, key)
	}
	close(d.done)
}

// errEarlierDeliveryRunning nacks a redelivery that is interrupted in [ackDeadlineTracker.waitAndRegister].
var errEarlierDeliveryRunning = fmt.Errorf("%w while waiting for an earlier delivery of the message", inbox.ErrInterrupted)

// ackDeadlineTracker handles the ack deadline of one delivery.
type ackDeadlineTracker struct {
	*job
	timed *timedDelivery // nil without an ack deadline
}

// hasAckDeadline reports whether the subscriber cancels the delivery if its ack is overdue. It is false for a stored
// message, which has a lease instead, and outside package router, where the subscription is unknown.
func (e *ackDeadlineTracker) hasAckDeadline() bool {
	d := e.record.Delivery
	if d.FromInbox || d.Subscription == nil {
		return false
	}
	_, hasDeadline := d.Deadline()
	return hasDeadline || d.CancelsAtDeadline
}

// waitAndRegister waits for this process's earlier delivery of the message, and registers e.timed in its place. It
// returns false, without registering, if the delivery is interrupted first. holdUntil is the latest time until which
// this delivery may wait unacked; see [Policy.Hold].
func (e *ackDeadlineTracker) waitAndRegister(holdUntil time.Time) bool {
	e.timed = &timedDelivery{delivery: e.record.Delivery, done: make(chan struct{})}
	key := idOnlyKey(e.record.Key)

	// Another redelivery can register itself during the wait, and is then awaited too.
	var earlier *timedDelivery
	for {
		earlier = e.timedDeliveries.register(key, e.timed, earlier)
		if earlier == nil {
			return true
		}

		if e.mayBeRedeliveryOf(earlier.delivery) && !e.awaitEarlierDelivery(earlier, holdUntil) {
			return false
		}
	}
}

// awaitEarlierDelivery waits a limited time for one earlier delivery to end. It returns false if this delivery is
// interrupted. Otherwise it notes in e.timed whether the earlier delivery has missed its deadline.
func (e *ackDeadlineTracker) awaitEarlierDelivery(earlier *timedDelivery, holdUntil time.Time) bool {
	// This wait is limited, so that a handler that never returns does not block its message. It takes at most half of
	// this delivery's remaining time, which leaves the other half for the handler.
	wait := time.Until(holdUntil)
	if end, ok := e.ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	timeutil.Sleep(e.ctx, wait, earlier.done, e.policy.Ending)

	// If the earlier handler has returned and its failure is being stored, the wait continues beyond that limit. The
	// handler cannot hang any more, and this delivery must see the failure before it runs.
	if earlier.storingFailure.Load() {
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

	// With this flag, [ackDeadlineTracker.matchOverdue] treats this delivery as a redelivery of the expired one, even if
	// another redelivery has been acked in the meantime.
	e.timed.waitedForOverdue = e.timed.waitedForOverdue || earlier.delivery.MissedAckDeadline()
	return true
}

// unregister removes the delivery that waitAndRegister has registered, and wakes the redeliveries that wait for it.
func (e *ackDeadlineTracker) unregister() {
	e.timedDeliveries.unregister(idOnlyKey(e.record.Key), e.timed)
}

// setStoringFailure records whether this delivery is storing its failure. If it is, a redelivery in
// awaitEarlierDelivery keeps waiting beyond its usual limit.
func (e *ackDeadlineTracker) setStoringFailure(storing bool) {
	if e.timed != nil {
		e.timed.storingFailure.Store(storing)
	}
}

// mayBeRedeliveryOf reports whether this delivery can be the redelivery of an earlier delivery with its ID.
// Unrelated messages that reuse an ID must not spend their deadlines waiting.
func (e *ackDeadlineTracker) mayBeRedeliveryOf(earlier *delivery.Delivery) bool {
	a := earlier.Original
	b := e.record.Delivery.Original
	if !bytes.Equal(a.Payload, b.Payload) {
		return false
	}
	if !maps.Equal(broker.StableMetadata(a.Metadata), broker.StableMetadata(b.Metadata)) {
		return false
	}

	// If the ID is missing, equal content does not prove that the messages are the same.
	// The delivery then waits only if the earlier deadline has expired, which makes the broker redeliver.
	hasRealID := e.record.Key.MessageID != ""
	return hasRealID || earlier.MissedAckDeadline()
}
