package middleware

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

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
	failing  atomic.Bool // the handler has returned, and [executor.failed] is running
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
func (e *executor) hasAckDeadline() bool {
	d := e.record.Delivery
	if d.FromInbox || d.Subscription == nil {
		return false
	}
	_, limited := d.Deadline()
	return limited || d.CancelsAtDeadline
}

// awaitEarlier waits for this process's earlier delivery of the message, and registers e.timed in
// its place. It returns false if the delivery is interrupted first.
func (e *executor) awaitEarlier() bool {
	e.timed = &timedDelivery{delivery: e.record.Delivery, done: make(chan struct{})}
	key := messageKey(e.record.Key)
	for earlier := e.unfinished.add(key, e.timed, nil); earlier != nil; earlier = e.unfinished.add(key, e.timed, earlier) {
		if !e.mayRedeliver(earlier.delivery) {
			continue
		}
		// This wait is limited, so that a handler that never returns does not block its message.
		wait := time.Until(e.holdUntil)
		if end, ok := e.ctx.Deadline(); ok {
			wait = min(wait, time.Until(end)/2)
		}
		timeutil.Sleep(e.ctx, wait, earlier.done, e.policy.Ending)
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
			e.timed.followsTimeout = e.timed.followsTimeout || earlier.delivery.MissedAckDeadline()
		}
	}
	return true
}

// mayRedeliver reports whether this delivery can be the redelivery of an earlier delivery with its ID. If a
// middleware sets the real ID, unrelated messages arrive with the same ID, and must not spend their deadlines waiting.
func (e *executor) mayRedeliver(earlier *delivery.Delivery) bool {
	a, b, key := earlier.Original, e.record.Delivery.Original, e.record.Key
	return bytes.Equal(a.Payload, b.Payload) && maps.Equal(transport.StableMetadata(a.Metadata), transport.StableMetadata(b.Metadata)) &&
		(key.MessageID != "" && !e.ids.ChangesIDs(key.Consumer) || earlier.MissedAckDeadline())
}

// The broker redelivers a failed message whose ack was overdue, although the inbox has stored it.
// [executor.keepOverdue] acks that redelivery without running the handler, which would exceed the deadline again.
// Another message can have the same ID, so the process also remembers digests of the overdue message.

type overdueMessage struct {
	id, rowID string // as delivered, and as stored
	payload   digest // of the delivered key and the payload
	content   digest // also of the metadata
	key       digest // of the payload, and of the key after the application's middlewares
	err       error  // as the application's middlewares received it
	ctxCause  error  // Watermill's Retry returns it instead of err

	acked atomic.Bool // a redelivery was acked in time
	slow  atomic.Bool // a middleware has exceeded the deadline, as it would in a probe
}

const maxOverdue = 1000

// overdueMessages holds the latest maxOverdue overdue messages.
type overdueMessages struct {
	mu    sync.Mutex
	byID  map[string][]*overdueMessage
	order []string // the IDs, oldest first
}

func (o *overdueMessages) add(m *overdueMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byID == nil {
		o.byID = map[string][]*overdueMessage{}
	}
	o.byID[m.id], o.order = append(o.byID[m.id], m), append(o.order, m.id)
	if len(o.order) > maxOverdue {
		oldest := o.order[0]
		if o.byID[oldest], o.order = o.byID[oldest][1:], o.order[1:]; len(o.byID[oldest]) == 0 {
			delete(o.byID, oldest)
		}
	}
}

// with returns the messages with a delivered ID, oldest first.
func (o *overdueMessages) with(id string) []*overdueMessage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.byID[id])
}

// noteOverdue remembers a failed message that the inbox has stored after its ack deadline.
func (e *executor) noteOverdue(result error) {
	d := e.record.Delivery
	if result != nil || e.rowID == "" {
		return
	}
	outcome, cause := d.Outcome()
	if outcome != delivery.Failed || !d.MissedAckDeadline() && !errors.Is(cause, delivery.ErrAckDeadline) {
		return
	}
	key, identified := d.Confirmed()
	m := &overdueMessage{
		id: e.record.Key.MessageID, rowID: e.rowID, err: cmp.Or(d.Runs().LastErr, cause), ctxCause: context.Cause(e.ctx),
		payload: e.digest(e.record.Key, nil), content: e.contentDigest(), key: e.digest(key, nil),
	}
	m.slow.Store(!identified)
	e.overdue.add(m)
}

// keepOverdue reports whether the delivery repeats an overdue message that the inbox still stores.
func (e *executor) keepOverdue() (kept bool, err error) {
	matches := e.matchOverdue()
	if len(matches) == 0 {
		return false, nil
	}
	r := e.record
	r.Key.MessageID, r.Details = matches[len(matches)-1].rowID, delivery.Details{Queueing: delivery.Queueing{KeepStored: true}}
	err = e.untilAvailable(func() (err error) {
		kept, _, err = e.retryQueue.Behind(delivery.WithStoreOptions(e.ctx, r.Details), r.Postponed())
		return err
	})
	if kept {
		r.Delivery.Report(delivery.Blocked, nil)
	}
	for _, m := range matches { // unless this delivery is acked in time, the broker sends another
		m.acked.Store(err == nil && !r.Delivery.MissedAckDeadline())
	}
	return kept, err
}

// matchOverdue returns the overdue messages that the delivery repeats, oldest first.
func (e *executor) matchOverdue() []*overdueMessage {
	known := e.overdue.with(e.record.Key.MessageID)
	if len(known) == 0 || e.record.Delivery.Stored != nil || !e.canQueue() {
		return nil
	}
	follows := e.timed != nil && e.timed.followsTimeout // another waiting redelivery may have been acked
	payload, content := e.digest(e.record.Key, nil), e.contentDigest()
	known = slices.DeleteFunc(known, func(m *overdueMessage) bool { return m.payload != payload || m.acked.Load() && !follows })
	equal := slices.DeleteFunc(slices.Clone(known), func(m *overdueMessage) bool { return m.content != content })
	changesIDs := e.ids.ChangesIDs(e.record.Key.Consumer)
	if len(known) == 0 || len(equal) > 0 && !changesIDs {
		return equal
	}
	// The metadata can differ in a timestamp, or in an entry from which a middleware derives the identity.
	presumed := known
	if changesIDs {
		presumed = equal
	}
	if slices.ContainsFunc(presumed, func(m *overdueMessage) bool { return m.slow.Load() }) {
		return presumed
	}
	key, identified := e.peekKey(known[len(known)-1])
	if e.record.Delivery.MissedAckDeadline() {
		for _, m := range presumed {
			m.slow.Store(true)
		}
	}
	if !identified {
		return presumed
	}
	final := e.digest(key, nil)
	return slices.DeleteFunc(known, func(m *overdueMessage) bool { return m.key != final })
}

// peekKey returns the message's key after the application's middlewares. They see the timeout that they have
// already passed on: a canceled context and the error of m. After a success, they might delete data that the stored
// message needs. After another error, they might publish a copy to a poison queue.
func (e *executor) peekKey(m *overdueMessage) (key inbox.Key, identified bool) {
	if !e.canProbe {
		return key, false
	}
	ctx, cancel := context.WithCancelCause(e.ctx)
	defer cancel(nil)
	d := e.newProbe(ctx)
	identify := d.Probe.Identify
	d.Probe.Err, d.Probe.Identify = m.err, func(msg *message.Message) {
		identify(msg)
		cancel(m.ctxCause)
	}
	_, _ = e.next(d.Message) // the probe has the result
	e.record.Delivery.Probed.Store(true)
	return d.Confirmed()
}

type digest [sha256.Size]byte

func (e *executor) contentDigest() digest {
	return e.digest(e.record.Key, transport.StableMetadata(e.record.Delivery.Original.Metadata))
}

// digest hashes its arguments with the delivered payload.
func (e *executor) digest(key inbox.Key, metadata message.Metadata) digest {
	names := []string{key.Consumer, key.MessageID, key.Tenant, key.IdempotencyKey}
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %s", names, metadata, e.record.Delivery.Original.Payload))
}
