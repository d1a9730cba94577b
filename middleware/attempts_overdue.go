package middleware

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// The broker redelivers a failed message whose ack was overdue, although the inbox has stored it.
// [turn.behind] acks that redelivery without running the handler, which would exceed the deadline again.
// Another message can have the same ID, so the process also remembers digests of the overdue message.

type overdueMessages struct {
	ids          failedBefore // lets other deliveries skip the digests
	payloads     failedBefore // by delivered key and payload; removed after a timely ack
	contents     failedBefore // also by metadata
	keys         failedBefore // by payload, and by the key after the application's middlewares
	unidentified failedBefore // like payloads, if a middleware has exceeded the deadline, as it would in a probe
}

// noteOverdue remembers a failed message that the inbox has stored after its ack deadline.
func (t *turn) noteOverdue(result error) {
	d := t.record.Delivery
	outcome, cause := d.Outcome()
	if result != nil || outcome != delivery.Failed || !d.MissedAckDeadline() && !errors.Is(cause, delivery.ErrAckDeadline) {
		return
	}
	t.overdue.ids.note(t.record.Key.MessageID, true)
	t.overdue.payloads.note(t.payloadDigest(), true)
	t.overdue.contents.note(t.contentDigest(), true)
	key, identified := d.Confirmed()
	t.overdue.unidentified.note(t.payloadDigest(), !identified)
	if identified {
		t.overdue.keys.note(t.digest(key, nil), true)
	}
}

// isOverdue reports whether the delivery repeats a message that noteOverdue has remembered.
func (t *turn) isOverdue() bool {
	follows := t.timed != nil && t.timed.followsTimeout // another waiting redelivery may have cleared the mark
	if follows {
		t.timed.followsTimeout = false
	}
	if t.record.Delivery.Stored != nil || !t.overdue.ids.has(t.record.Key.MessageID) || !follows && !t.overdue.payloads.has(t.payloadDigest()) {
		return false
	}
	if t.overdue.contents.has(t.contentDigest()) || t.overdue.unidentified.has(t.payloadDigest()) {
		return true
	}
	if t.ids.ChangesIDs(t.record.Key.Consumer) { // queueBehind looks the message up by its final ID
		return true
	}
	// The metadata can differ in a timestamp, or in an entry from which a middleware derives the identity.
	key, identified := t.peekKey()
	if t.record.Delivery.MissedAckDeadline() {
		t.overdue.unidentified.note(t.payloadDigest(), true)
	}
	return !identified || t.overdue.keys.has(t.digest(key, nil))
}

// peekKey returns the message's key after the application's middlewares. They see an interrupted
// delivery, because after a success they might delete data that the stored message needs.
func (t *turn) peekKey() (key inbox.Key, identified bool) {
	if !t.canProbe {
		return key, false
	}
	d := t.newProbe(t.ctx)
	d.Probe.Err = inbox.ErrInterrupted
	_, _ = t.next(d.Message) // the probe has the result
	t.record.Delivery.Probed.Store(true)
	return d.Confirmed()
}

func (t *turn) payloadDigest() string { return t.digest(t.record.Key, nil) }

func (t *turn) contentDigest() string {
	return t.digest(t.record.Key, transport.StableMetadata(t.record.Delivery.Original.Metadata))
}

// digest hashes its arguments with the delivered payload.
func (t *turn) digest(key inbox.Key, metadata message.Metadata) string {
	names := []string{key.Consumer, key.MessageID, key.Tenant, key.IdempotencyKey}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", names, metadata, t.record.Delivery.Original.Payload))
	return string(sum[:])
}
