package identity

import (
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file computes the key under which the inbox stage deduplicates a message. For a broker's message, that is the
// result of the application's key functions. A message that the inbox delivers also has a key in its row. That key is
// either fixed, as for a message stored by Accept, or [retryKey] chooses between it and a newly computed key.
//
// A delivery's "entry" is the UUID and key that the message had before the application's middlewares ran; see
// [delivery.Entry].

// KeyFunctions are the application's key functions; see middleware.InboxConfig. IdempotencyKey may be nil.
type KeyFunctions struct {
	Consumer, MessageID func(*message.Message) string
	IdempotencyKey      func(*message.Message) (tenant, key string)
	// OnlyUUID is set if the application has neither a MessageID nor an IdempotencyKey function.
	OnlyUUID bool
	// Logger tells whether Config.Strict rejects the ambiguous IDs of [LogIDAmbiguous]. It may be nil.
	Logger watermill.LoggerAdapter
}

// DefaultMessageID is the MessageID function if the application sets none.
func DefaultMessageID(msg *message.Message) string { return msg.UUID }

func (f KeyFunctions) idempotencyKey(msg *message.Message) (tenant, key string) {
	if f.IdempotencyKey == nil {
		return "", ""
	}
	return f.IdempotencyKey(msg)
}

// ErrIDChanged fails a message that reaches the inbox stage with another ID than it had before the application's
// middlewares. The library cannot tell a stable new ID from a random one, which would disable deduplication. It also
// could not identify the message while it waits, or after it has failed in an earlier middleware.
var ErrIDChanged = errors.New("a message must keep its ID, so a middleware must not change or split it; " +
	"compute the ID from the delivered message in MessageID, " +
	"split messages in the handler, and then replay the message")

// Key returns the deduplication key of msg. It runs after the application's middlewares. It also records the key with
// [delivery.Delivery.ConfirmKey], so that the outer stages can store a failed message under it.
//
// If the ID of msg has changed, Key halts the delivery. It returns the error of any halt, so that no further run of
// that delivery reaches the handler.
func (f KeyFunctions) Key(msg *message.Message) (inbox.Key, error) {
	d := delivery.OfMessage(msg)
	if d == nil {
		return withCurrentDigest(f.computeKey(msg), msg), nil
	}

	// A row that the inbox stored for another consumer says nothing about this consumer's key.
	if d.Stored != nil && d.Stored.Key.Consumer != f.Consumer(msg) {
		return withCurrentDigest(f.computeKey(msg), msg), nil
	}

	var key inbox.Key
	if d.Stored == nil {
		key = f.computeKey(msg)
		completeBrokerKey(&key, d, msg)
	} else {
		key = f.storedKey(d, msg)
		key.Digest = digestUnder(d, key.MessageID)
	}

	if halt := d.Halted(); halt != nil {
		return inbox.Key{}, halt.Err
	}

	d.ConfirmKey(key)
	return key, nil
}

// completeBrokerKey adds the digest to the key of a message that a broker delivers, and halts d if its ID has changed.
// The caller computes the key, so that this frame is not on the message's small stack during that deep call.
func completeBrokerKey(key *inbox.Key, d *delivery.Delivery, msg *message.Message) {
	// Only middleware.Attempts records an entry, and only for its own consumer. Without one, no earlier ID is known.
	entry := d.Entry()
	if !entry.IsRecorded || entry.Key.Consumer != key.Consumer {
		*key = withCurrentDigest(*key, msg)
		return
	}

	haltIfChanged(d, entry.ID, key.MessageID)
	key.Digest = entry.Key.Digest
}

// storedKey returns the key of a message that the inbox delivers, and halts d if its ID has changed.
//
// The row's own ID is not compared. It can be a generated ID, or come from Accept or an earlier MessageID function.
func (f KeyFunctions) storedKey(d *delivery.Delivery, msg *message.Message) inbox.Key {
	entry := d.Entry()
	if !entry.IsRecorded {
		// Without middleware.Attempts, the ID before the middlewares is that with which the delivery began.
		entry.ID = f.estimateID(d.Original.Message(msg.Context()))
	}

	haltIfChanged(d, entry.ID, f.estimateID(msg))

	// Recomputing compares the keys before and after the application's middlewares, so it needs the entry.
	if entry.IsRecorded && !HasFixedKey(d.Stored) {
		return f.recomputedKey(d, &entry, msg)
	}

	return d.Stored.Key
}

// haltIfChanged halts d unless its message has the same ID before and after the application's middlewares.
func haltIfChanged(d *delivery.Delivery, before, after string) {
	if before == after {
		return
	}

	err := fmt.Errorf("the message's ID changed from %q to %q: %w",
		inbox.Clean(before, inbox.MaxID), inbox.Clean(after, inbox.MaxID), ErrIDChanged)
	d.Halt(delivery.Halt{Reason: delivery.IDChanged, Err: err})
}

// recomputedKey is storedKey for a row without a fixed key. It applies the key functions again, and lets
// [retryKey] choose between their results and the row's key.
func (f KeyFunctions) recomputedKey(d *delivery.Delivery, entry *delivery.Entry, msg *message.Message) inbox.Key {
	current, keyFuncReturned := f.estimateKey(d.Stored.Key.Consumer, msg)
	if !keyFuncReturned && lacksIdempotencyKey(d.Stored) {
		// IdempotencyKey panicked inside estimateKey, and the message's row has no key to use
		// instead. Call it again without recovering, so that the panic fails this delivery.
		current.Tenant, current.IdempotencyKey = f.idempotencyKey(msg)
	}

	return retryKey(d.Stored, entry.Key, current, keyFuncReturned)
}

// computeKey applies the application's key functions to msg, unless its context has a key from
// [delivery.WithKey].
func (f KeyFunctions) computeKey(msg *message.Message) inbox.Key {
	key := inbox.Key{Consumer: f.Consumer(msg)}
	if given, ok := delivery.KeyFrom(msg.Context(), key.Consumer, msg.UUID); ok {
		return given
	}

	key.MessageID = msg.UUID
	if !f.OnlyUUID {
		key.MessageID = f.messageID(msg)
		key.Tenant, key.IdempotencyKey = f.idempotencyKey(msg)
	}

	return key
}

// estimateKey applies the application's key functions to a message that may lack the context values or the decoding
// that they expect. If a function panics, its part of the key stays empty. keyFuncReturned reports whether
// IdempotencyKey returned without a panic.
func (f KeyFunctions) estimateKey(consumer string, msg *message.Message) (key inbox.Key, keyFuncReturned bool) {
	key.Consumer = consumer
	key.MessageID = f.estimateID(msg)

	defer func() { _ = recover() }() // after a panic, key keeps its ID, and keyFuncReturned stays false
	key.Tenant, key.IdempotencyKey = f.idempotencyKey(msg)

	return key, true
}

// estimateID returns the ID of msg, or "" if the application's function panics. It recovers separately from
// estimateKey, so that such a panic does not keep the idempotency key from being computed.
func (f KeyFunctions) estimateID(msg *message.Message) string {
	defer func() { _ = recover() }()
	return f.messageID(msg)
}

// HasFixedKey reports whether a message from the inbox table is deduplicated under the key in its
// row, without recomputing that key. This is true, for example, of messages stored by Accept.
func HasFixedKey(s *delivery.Stored) bool {
	if s.FromAccepted { // an earlier release has stored the remaining parts of a message from Accept
		return true
	}
	if s.GeneratedID { // the row's ID is not that of the message
		return false
	}

	// Broker is false for a message from Accept, which has a fixed key. So does any row whose key carries the
	// subscriber's lease (Claim), because that lease is valid only for the row's ID.
	return !s.Broker || s.Key.Claim != nil
}

// lacksIdempotencyKey reports whether the idempotency key in row s is empty and not confirmed by a delivery.
func lacksIdempotencyKey(s *delivery.Stored) bool {
	return !s.KeyConfirmed && s.Key.IdempotencyKey == ""
}

// ValidID reports whether the inbox can store a message ID.
func ValidID(id string) bool { return id != "" && inbox.TextFault(id, inbox.MaxID) == "" }
