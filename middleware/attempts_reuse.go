package middleware

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var logIDReused = logline.Risk{
	Event:   "message_id_reused",
	Message: "WARNING: one message ID has different payloads",
	Detail:  "The inbox handles only one message per ID, and treats the others as duplicates.",
	Remedy:  "Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.",
}

// runSighted calls next, and records the delivery's payload and outcome. If rejected is true, it has
// tried to mark the message as dead instead, and err is the result.
func (t *turn) runSighted(next message.HandlerFunc) (s identity.Sighting, produced []*message.Message, rejected bool, err error) {
	d := t.record.Delivery
	s = t.payloads.Arrive(d)
	defer t.payloads.Leave(s, d)
	if t.keepsPayloads {
		if rejected, err = t.rejectSecondPayload(s); rejected || err != nil {
			return s, nil, rejected, err
		}
	}
	if produced, err = next(t.msg); s.Superseded(d) {
		t.warnOfReuse()
	}
	return s, produced, false, err
}

// rejectSecondPayload marks a message as dead if another message with its ID has failed, because a success
// would make that message a duplicate. A retry instead could block the other message's ordering key.
func (t *turn) rejectSecondPayload(s identity.Sighting) (rejected bool, err error) {
	d := t.record.Delivery
	key, suspect := d.Entry().Key, s.Contested
	if d.Stored != nil { // only a separate row can have another payload
		suspect = d.Stored.DeliveredID == key.MessageID
	}
	failed, ok := d.Handler.(delivery.FailedMessages)
	if !suspect || !ok || key.Validate() != nil {
		return false, nil
	}
	var seq int64
	err = retryLookup(t.ctx, t.policy.Ending, func(err error) { logDatabaseUnavailable.Log(t.cfg.Logger, err, fields(key)) }, func() (err error) {
		seq, err = failed.OtherFailed(uow.Detach(t.ctx), key, d.Original.Payload)
		return err
	})
	if err != nil || seq == 0 {
		return false, err
	}
	t.warnOfReuse()
	t.skipHook = true // the other message can still succeed
	line := logDeadInvalid
	line.Detail, line.Remedy = "A retrying or dead message has the same ID. This message is stored as a dead letter.", "Replay it after the other message is processed or discarded."
	cause := fmt.Errorf("the failed message #%d has the same ID, and must first be processed or discarded: %w", seq, logIDReused.Err(t.cfg.Logger, fields(key)))
	return true, t.bury(t.record.WithOrigin(t.ctx, t.entered).SecondPayload(), 1, false, cause, line)
}

// checkFailedReuse is like checkReuse, for a delivery whose failure was recorded with the result err. A
// concurrent delivery of another payload cannot have seen that failure, and its success supersedes it.
func (t *turn) checkFailedReuse(s identity.Sighting, err error) error {
	d := t.record.Delivery
	if err != nil || !t.keepsPayloads {
		return err
	}
	if _, confirmed := d.Confirmed(); !confirmed { // the delivery failed before the inbox stage
		d.Confirm(d.Entry().Key)
	}
	if t.payloads.Differs(s, d) {
		if differs, certain := t.payloads.Resolve(s); differs && certain {
			d.Report(delivery.Duplicate, nil)
		}
	}
	return t.checkReuse(s)
}

// checkReuse warns once per consumer if a delivery was skipped as the duplicate of another payload.
// Under Config.Strict, it also stores that message as dead. It returns nil if the delivery can be acked.
func (t *turn) checkReuse(s identity.Sighting) error {
	d := t.record.Delivery
	if outcome, _ := d.Outcome(); outcome != delivery.Duplicate || !t.payloads.Differs(s, d) {
		return nil
	}
	t.warnOfReuse()
	cause := logIDReused.Err(t.cfg.Logger, fields(d.Entry().Key))
	if cause == nil {
		return nil
	}
	differs, certain := t.payloads.Resolve(s)
	if certain && !differs {
		return nil
	}
	if !certain {
		cause = fmt.Errorf("this payload may already have been processed, so check its effects before a replay: %w", cause)
	}
	t.skipHook = true // the message may be a duplicate, and compensation would undo the handled message
	line := logDeadInvalid
	line.Detail, line.Remedy = "A message with the same ID was processed. This message is stored as a dead letter.", "Discard it if it is a duplicate, and otherwise replay it."
	err := t.bury(t.record.Reused(), 1, false, cause, line)
	if err == nil && d.Stored != nil { // otherwise the inbox subscriber marks the delivered row as dead too
		d.Report(delivery.Duplicate, nil)
	}
	return err
}

func (t *turn) warnOfReuse() {
	key := t.record.Delivery.Entry().Key
	if _, logged := t.reusedIDs.LoadOrStore(key.Consumer, true); !logged {
		logIDReused.Log(t.cfg.Logger, fields(key))
	}
}
