package middleware

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

var logIDReused = logline.Risk{
	Event:   "message_id_reused",
	Message: "WARNING: one message ID has different payloads",
	Detail:  "The inbox handles only one message per ID, and treats the others as duplicates.",
	Remedy:  "Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.",
}

// runSighted calls next, and records the delivery's payload and outcome.
func (t *turn) runSighted(next message.HandlerFunc) (identity.Sighting, []*message.Message, error) {
	s := t.payloads.Arrive(t.record.Delivery)
	defer t.payloads.Leave(s, t.record.Delivery)
	produced, err := next(t.msg)
	return s, produced, err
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
