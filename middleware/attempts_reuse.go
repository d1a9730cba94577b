package middleware

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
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

// runSighted calls next, and records the delivery's payload and outcome.
func (t *turn) runSighted(next message.HandlerFunc) (identity.Sighting, []*message.Message, error) {
	s := t.payloads.Arrive(t.record.Delivery, t.keepsPayloads)
	defer t.payloads.Leave(s, t.record.Delivery)
	if t.skipHook = false; s.Contested {
		if err := t.checkSupersedes(); err != nil {
			t.skipHook = true // the stored message can still succeed
			return s, nil, err
		}
	}
	produced, err := next(t.msg)
	return s, produced, err
}

// checkSupersedes warns if the inbox stores a failed message with this delivery's ID, because a success
// would make that message a duplicate. Under Config.Strict, it returns an error instead of allowing that.
func (t *turn) checkSupersedes() error {
	d := t.record.Delivery
	key := d.Entry().Key
	if t.finder == nil || key.Validate() != nil || d.Stored != nil && d.Stored.Key.MessageID == key.MessageID {
		return nil
	}
	if _, logged := t.reusedIDs.Load(key.Consumer); logged && !t.keepsPayloads {
		return nil
	}
	found, err := t.finder.Find(uow.Detach(t.ctx), inbox.Lookup{Consumer: key.Consumer, MessageID: key.MessageID})
	if err != nil && t.keepsPayloads && !errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("look for a failed message with the same ID: %w", err)
	}
	failed := slices.IndexFunc(found, func(f inbox.Finding) bool {
		return f.State == inbox.StateDead || f.State == inbox.StateWaiting && f.Attempts > 0
	})
	if failed < 0 || slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateEdited }) {
		return nil
	}
	if t.warnOfReuse(); !t.keepsPayloads {
		return nil
	}
	return fmt.Errorf("the failed message #%d has the same ID, and must first be processed or discarded: %w", found[failed].Seq, logIDReused.Err(t.cfg.Logger, fields(key)))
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
