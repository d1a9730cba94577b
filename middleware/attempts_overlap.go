package middleware

import (
	"bytes"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// At an ack deadline, the broker redelivers a message while the expired delivery is still recording
// its failure. The rollback has already released the inbox row, so the redelivery would run the
// handler during the backoff or after the last attempt. It waits for the expired delivery instead.

// timedDelivery is an unfinished delivery that has an ack deadline.
type timedDelivery struct {
	delivery *delivery.Delivery
	failing  atomic.Bool // the handler has returned, and [turn.failed] is running
	done     chan struct{}

	followsTimeout bool // the delivery has waited for a delivery that missed its deadline
}

// timedDeliveries holds the latest timedDelivery of each message.
type timedDeliveries struct {
	mu    sync.Mutex
	byKey map[inbox.Key]*timedDelivery
}

// add stores d and returns nil, unless the key has a delivery other than replace. It then returns
// that delivery.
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

func (s *timedDeliveries) remove(key inbox.Key, d *timedDelivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[key] == d {
		delete(s.byKey, key)
	}
	close(d.done)
}

var errOverlap = fmt.Errorf("%w while waiting for an earlier delivery of the message", inbox.ErrInterrupted)

// hasAckDeadline reports whether the subscriber cancels the delivery if its ack is overdue.
func (t *turn) hasAckDeadline() bool {
	d := t.record.Delivery
	if d.FromInbox || d.Subscription == nil {
		return false
	}
	_, limited := d.Deadline()
	return limited || d.CancelsAtDeadline
}

// awaitEarlier waits for this process's earlier delivery of the message, and registers t.timed in
// its place. It returns false if the delivery is interrupted first.
func (t *turn) awaitEarlier() bool {
	t.timed = &timedDelivery{delivery: t.record.Delivery, done: make(chan struct{})}
	key := plain(t.record.Key)
	for earlier := t.unfinished.add(key, t.timed, nil); earlier != nil; earlier = t.unfinished.add(key, t.timed, earlier) {
		if !t.mayRedeliver(earlier.delivery) {
			continue
		}
		// This wait is limited, so that a handler that never returns does not block its message.
		wait := time.Until(t.holdUntil)
		if end, ok := t.ctx.Deadline(); ok {
			wait = min(wait, time.Until(end)/2)
		}
		timeutil.Sleep(t.ctx, wait, earlier.done, t.policy.Ending)
		if earlier.failing.Load() {
			select {
			case <-earlier.done:
			case <-t.ctx.Done():
			case <-t.policy.Ending:
			}
		}
		select {
		case <-t.ctx.Done():
			return false
		case <-t.policy.Ending:
			return false
		default:
			t.timed.followsTimeout = t.timed.followsTimeout || earlier.delivery.MissedAckDeadline()
		}
	}
	return true
}

// mayRedeliver reports whether this delivery can be the redelivery of an earlier delivery with its ID. If a
// middleware sets the real ID, unrelated messages arrive with the same ID, and must not spend their deadlines waiting.
func (t *turn) mayRedeliver(earlier *delivery.Delivery) bool {
	a, b, key := earlier.Original, t.record.Delivery.Original, t.record.Key
	return bytes.Equal(a.Payload, b.Payload) && maps.Equal(transport.StableMetadata(a.Metadata), transport.StableMetadata(b.Metadata)) &&
		(key.MessageID != "" && !t.ids.ChangesIDs(key.Consumer) || earlier.MissedAckDeadline())
}
