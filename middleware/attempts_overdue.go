package middleware

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// This file handles the redelivery of an overdue message:
//
//   - The handler exceeds the subscriber's ack deadline, and fails.
//   - The inbox stores the message as retrying or dead, and the delivery is acked.
//   - That ack is too late, so the broker redelivers the message.
//
// [ackDeadlineTracker.skipOverdueRedelivery] acks the redelivery without running the handler, which would exceed the
// deadline again. Another message can have the same ID, so the process recognizes the redelivery by digests of its
// content.

// maxOverdue limits the memory of overdueMessages. The redelivery of a forgotten message is handled like any other.
const maxOverdue = 1000

// overdueMessages holds the latest maxOverdue overdue messages.
type overdueMessages struct {
	mu       sync.Mutex
	byID     map[string][]*identity.Overdue
	idsByAge []string // the IDs, oldest first
}

// add remembers m, and forgets the oldest message if there are too many.
func (o *overdueMessages) add(m *identity.Overdue) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.byID == nil {
		o.byID = map[string][]*identity.Overdue{}
	}

	o.byID[m.ID] = append(o.byID[m.ID], m)
	o.idsByAge = append(o.idsByAge, m.ID)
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
func (o *overdueMessages) withID(id string) []*identity.Overdue {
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

	key, keyConfirmed := d.ConfirmedKey()
	m := &identity.Overdue{
		ID:    e.record.Key.MessageID,
		RowID: rowID,
		Key:   key,
		Err:   cmp.Or(d.Result().Runs.LastErr, cause),
		Cause: context.Cause(e.ctx),
	}
	m.PayloadDigest, m.ContentDigest = e.digests()

	// Without a confirmed key, the deadline has expired in a middleware, before the message reached the inbox stage.
	// Another run would reveal no key either, so the strategy's RedeliveryOf then accepts a redelivery whose metadata
	// differs.
	m.MiddlewareTooSlow.Store(!keyConfirmed)
	e.overdue.add(m)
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
	key := e.record.Key
	details := delivery.Details{Queueing: delivery.BehindOptions{AckIfStored: true}}
	key.MessageID = matches[len(matches)-1].RowID

	// With AckIfStored, Behind reports whether the row is still retrying or dead. The row is that of the latest match.
	err = e.retryUntilAvailable(func() (err error) {
		ctx := delivery.WithStoreOptions(e.ctx, details)
		stored, _, err = e.retryQueue.Behind(ctx, d.ToPostponed(key, e.record.Topic, details))
		return err
	})

	if stored {
		d.SetOutcome(delivery.Blocked, nil)
	}

	for _, m := range matches { // unless this delivery is acked in time, the broker sends another
		m.Acked.Store(err == nil && !d.MissedAckDeadline())
	}

	return stored, err
}

// matchOverdue returns the overdue messages that the delivery repeats, oldest first. It returns none if the delivery
// comes from the inbox instead of a broker, or if the retry queue cannot store the message.
func (e *ackDeadlineTracker) matchOverdue() []*identity.Overdue {
	samePayload := e.overdue.withID(e.record.Key.MessageID) // other payloads are removed below
	if len(samePayload) == 0 || e.record.Delivery.Stored != nil || !e.canStore() {
		return nil
	}

	// Once a redelivery has been acked in time, the broker sends no other, so a later delivery is a new message. The
	// exception is a delivery that has waited for the overdue delivery to end. Several redeliveries can wait at the
	// same time, and the ack of the first does not make the others new messages.
	waitedForOverdue := e.timed != nil && e.timed.waitedForOverdue
	payload, content := e.digests()
	samePayload = slices.DeleteFunc(samePayload, func(m *identity.Overdue) bool {
		if m.PayloadDigest != payload {
			return true
		}
		return m.Acked.Load() && !waitedForOverdue
	})
	if len(samePayload) == 0 {
		return nil
	}

	// The strategy decides whether the metadata must be equal too.
	hasOtherContent := func(m *identity.Overdue) bool { return m.ContentDigest != content }
	sameContent := slices.DeleteFunc(slices.Clone(samePayload), hasOtherContent)
	return e.strategy.RedeliveryOf(e.ctx, samePayload, sameContent)
}

// digests returns two digests of the message as it was delivered. payload covers its key and payload. content also
// covers its metadata, except for the entries that [transport.StableMetadata] omits.
func (e *ackDeadlineTracker) digests() (payload, content [sha256.Size]byte) {
	key := e.record.Key
	original := e.record.Delivery.Original
	keyParts := []string{key.Consumer, key.MessageID, key.Tenant, key.IdempotencyKey}

	payload = sha256.Sum256(fmt.Appendf(nil, "%q %s", keyParts, original.Payload))
	content = sha256.Sum256(fmt.Appendf(payload[:], "%q", transport.StableMetadata(original.Metadata)))
	return payload, content
}
