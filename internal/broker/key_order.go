package broker

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// KeyFunc returns the ordering key of a message, or "" if it has none.
type KeyFunc func(*message.Message) string

// UnknownKey is the result of a [KeyFunc] for a message that may belong to any key. The router returns it if the
// application's function for ordering keys panics. The subscriber must keep that message's order with all messages that
// have a key. UnknownKey cannot collide with a stored key, because none contains a NUL byte.
const UnknownKey = "\x00"

// OfferKeyOrder tells the router that a concurrent subscriber can keep the order of each key. If the
// result is not nil, the subscriber must deliver a message only after the previous message with the
// same key was acked. It is nil if ctx has no [Handshake] or the handler has no ordering keys.
func OfferKeyOrder(ctx context.Context) KeyFunc {
	if h := handshakeIn(ctx); h != nil && h.OnKeyOrder != nil {
		return h.OnKeyOrder()
	}
	return nil
}

// HasOrderingKey reports whether the handler has ordering keys. Unlike [OfferKeyOrder], it does not oblige the subscriber
// to keep their order.
func HasOrderingKey(ctx context.Context) bool {
	h := handshakeIn(ctx)
	return h != nil && h.OnHasOrderingKey != nil && h.OnHasOrderingKey()
}

// RecordRules are a handler's settings that a subscriber of a partitioned log must obey. Both may be nil.
type RecordRules struct {
	// KeyOf replaces the record's key as the ordering key.
	KeyOf KeyFunc
	// MessageID is the application's function for message IDs.
	MessageID func(*message.Message) string
}

// OfferRecordOrder is [OfferKeyOrder] for a subscriber of a partitioned log, whose message contexts come from
// introspect.WithRecord.
func OfferRecordOrder(ctx context.Context) RecordRules {
	if h := handshakeIn(ctx); h != nil && h.OnRecordOrder != nil {
		return h.OnRecordOrder()
	}
	return RecordRules{}
}

// SetRecordOrderTraits sets the traits of a subscriber that has called [OfferRecordOrder]. That call reaches the router even
// through a wrapper that hides the subscriber from [Inspect].
func (t *Traits) SetRecordOrderTraits() {
	t.OrdersRecordsByKey = true
	t.OrdersMessageGroups = true // the records with one key form a group
	t.EmptyMessagesAreReal = true

	// The subscriber orders by key. It can have several messages of a partition in flight, so neither a partition nor
	// the topic is a single sequence.
	t.Partitioned = false
	t.IsSingleSequence = false

	// A log retains unacked records, so a delivery can stay unacked for a long time. If there is an ack deadline,
	// Inspect has already derived HoldLimit from it.
	if t.AckDeadline == 0 {
		t.HoldLimit = longHoldLimit
	}

	// An ordering that Inspect has already determined takes precedence.
	if t.Ordering == Unknown {
		t.Ordering = Ordered
	}
}
