package attempts

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file handles the redelivery of an overdue message:
//
//   - The handler exceeds the subscriber's ack deadline, and fails.
//   - The inbox stores the message as retrying or dead, and the delivery is acked.
//   - That ack is too late, so the broker redelivers the message.
//
// [ackDeadlineTracker.skipOverdueRedelivery] acks the redelivery without running the handler, which would exceed the
// deadline again. Another message can have the same ID, so the process recognizes the redelivery by its whole key,
// which includes the digest.

// maxOverdue limits the memory of overdueMessages. The redelivery of a forgotten message is handled like any other.
const maxOverdue = 1000

// An overdueMessage is a failed message that was stored after its ack deadline.
type overdueMessage struct {
	key    inbox.Key   // as delivered
	rowKey inbox.Key   // as stored; a middleware can have changed the tenant and idempotency key
	acked  atomic.Bool // a redelivery was acked in time, so the broker sends no more
}

// overdueMessages holds the latest maxOverdue overdue messages.
type overdueMessages struct {
	mu       sync.Mutex
	byID     map[string][]*overdueMessage
	idsByAge []string // the IDs, oldest first
}

// add remembers m, and forgets the oldest message if there are too many.
func (o *overdueMessages) add(m *overdueMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.byID == nil {
		o.byID = map[string][]*overdueMessage{}
	}

	id := m.key.MessageID
	o.byID[id] = append(o.byID[id], m)
	o.idsByAge = append(o.idsByAge, id)
	if len(o.idsByAge) > maxOverdue {
		oldest := o.idsByAge[0]
		o.idsByAge = o.idsByAge[1:]
		o.byID[oldest] = o.byID[oldest][1:]
		if len(o.byID[oldest]) == 0 {
			delete(o.byID, oldest)
		}
	}
}

// withID returns a copy of the list of messages that were delivered with the given ID, oldest first.
func (o *overdueMessages) withID(id string) []*overdueMessage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.byID[id])
}

// rememberIfOverdue is called before a delivery is acked. If the delivery has failed after its ack deadline,
// rememberIfOverdue remembers the message for skipOverdueRedelivery. rowID is the ID under which the inbox has stored
// the message, or "" if the message was not stored.
func (e *ackDeadlineTracker) rememberIfOverdue(rowID string) {
	if rowID == "" {
		return
	}

	d := e.record.Delivery
	outcome, cause := d.Outcome()
	if outcome != delivery.Failed {
		return
	}

	isOverdue := d.MissedAckDeadline() || errors.Is(cause, delivery.ErrAckDeadline)
	if !isOverdue {
		return
	}

	rowKey, isConfirmed := d.ConfirmedKey()
	if !isConfirmed {
		rowKey = e.record.Key
	}
	rowKey.MessageID = rowID

	e.overdue.add(&overdueMessage{key: e.record.Key, rowKey: rowKey})
}

// skipOverdueRedelivery reports whether the delivery repeats an overdue message that the inbox still stores.
//
// The caller then acks the delivery without running the handler, and skipOverdueRedelivery reports its outcome as
// blocked. It waits out an unavailable database. It also records whether the ack will be in time, which tells
// matchOverdue whether to expect another redelivery.
func (e *ackDeadlineTracker) skipOverdueRedelivery() (stored bool, err error) {
	matches := e.matchOverdue()
	if len(matches) == 0 {
		return false, nil
	}

	d := e.record.Delivery
	key := matches[len(matches)-1].rowKey
	details := delivery.Details{Queueing: delivery.BehindOptions{AckIfStored: true}}

	// With AckIfStored, Behind reports whether the row is still retrying or dead. The row is that of the latest match.
	err = e.retryUntilAvailable(func() (err error) {
		stored, _, err = e.protocol.Behind(e.ctx, d.ToPostponed(key, e.record.Topic, details), details)
		return err
	})

	if stored {
		d.Conclude(delivery.Blocked, nil)
	}

	for _, m := range matches { // unless this delivery is acked in time, the broker sends another
		m.acked.Store(err == nil && !d.MissedAckDeadline())
	}

	return stored, err
}

// matchOverdue returns the overdue messages that the delivery repeats, oldest first. It returns none if the delivery
// comes from the inbox instead of a broker, or if the retry queue cannot store the message.
func (e *ackDeadlineTracker) matchOverdue() []*overdueMessage {
	sameID := e.overdue.withID(e.record.Key.MessageID)
	if len(sameID) == 0 || e.record.Delivery.Stored != nil || !e.isIdentified() {
		return nil
	}

	// Once a redelivery has been acked in time, the broker sends no other, so a later delivery is a new message. The
	// exception is a delivery that has waited for the overdue delivery to end. Several redeliveries can wait at the
	// same time, and the ack of the first does not make the others new messages.
	waitedForOverdue := e.timed != nil && e.timed.waitedForOverdue
	return slices.DeleteFunc(sameID, func(m *overdueMessage) bool {
		if m.key != e.record.Key {
			return true
		}
		return m.acked.Load() && !waitedForOverdue
	})
}
