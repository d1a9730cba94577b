package middleware

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// At an ack deadline, the broker redelivers a message while the expired delivery is still recording
// its failure. The rollback has already released the inbox row, so the redelivery would run the
// handler during the backoff or after the last attempt. It waits for the expired delivery instead.

// timedDelivery is an unfinished delivery that has an ack deadline.
type timedDelivery struct {
	delivery *delivery.Delivery
	failing  atomic.Bool // the handler has returned, and [turn.failed] is running
	done     chan struct{}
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
		if (key.MessageID == "" || t.ids.ChangesIDs(key.Consumer)) && !earlier.delivery.MissedAckDeadline() {
			continue // different messages can arrive with this ID
		}
		// This wait is limited, so that a handler that never returns does not block its message.
		timeutil.Sleep(t.ctx, time.Until(t.holdUntil), earlier.done, t.policy.Ending)
		if earlier.failing.Load() {
			select {
			case <-earlier.done:
			case <-t.ctx.Done():
			case <-t.policy.Ending:
				return false
			}
		}
		if t.ctx.Err() != nil {
			return false
		}
	}
	return true
}
