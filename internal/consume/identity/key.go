package identity

import (
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// This file computes the key under which the inbox stage deduplicates a message. For a broker's message, that is the
// result of the application's key functions. A message that the inbox delivers also has a key in its row. That key is
// either fixed, as for a message stored by Accept, or [retryKey] chooses between it and a newly computed key.
//
// A delivery's "entry" is the UUID and key that the message had before the application's middlewares ran; see
// [delivery.Entry]. The "parts" of a message are the messages into which one of those middlewares splits it.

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

// Key returns the deduplication key of msg. It runs after the application's middlewares. It also records the key with
// [delivery.Delivery.ConfirmKey], so that the outer stages can store a failed message under it. If it recomputes the key
// of a retry, it also records which part of a split message came first; see [delivery.Delivery.ClaimFirstPart].
func (f KeyFunctions) Key(msg *message.Message) (key inbox.Key) {
	d := delivery.OfMessage(msg)
	if d == nil {
		return f.computeKey(msg)
	}

	// A row that the inbox stored for another consumer says nothing about this consumer's key.
	if d.Stored != nil && d.Stored.Key.Consumer != f.Consumer(msg) {
		return f.computeKey(msg)
	}

	if d.Stored == nil {
		key = f.computeKey(msg)
	} else {
		key = f.storedKey(d, msg)
	}

	d.ConfirmKey(key)
	return key
}

// storedKey returns the key of a message that the inbox delivers.
func (f KeyFunctions) storedKey(d *delivery.Delivery, msg *message.Message) inbox.Key {
	entry := d.Entry()
	if !entry.IsRecorded {
		// Without middleware.Attempts, nothing has recorded the entry, so use the UUID with which the delivery began.
		entry.UUID = d.Original.UUID
	}

	// Recomputing compares the keys before and after the application's middlewares, so it needs the entry.
	if entry.IsRecorded && !HasFixedKey(d.Stored) {
		return f.recomputedKey(d, &entry, msg)
	}

	// A changed UUID shows that a middleware has derived a new message from the delivered message. The exception is a
	// "reused-" row, which holds a payload that arrived with the ID of another message. It keeps the row's generated
	// ID, because a computed ID could be that of the other message, and make this one a duplicate.
	if msg.UUID != entry.UUID && !rowformat.IsReused(d.Stored.Key.MessageID) {
		return keyOfNewMessage(d.Stored, f.computeKey(msg))
	}

	// A middleware has split a message that Accept stored under DeliveredID, and this row holds its remaining parts.
	// The message keeps the ID under which it was accepted, not that of this row.
	if d.Stored.FromAccepted {
		return inbox.Key{Consumer: d.Stored.Key.Consumer, MessageID: d.Stored.DeliveredID}
	}

	return d.Stored.Key
}

// recomputedKey is storedKey for a row without a fixed key. It applies the key functions again, and lets
// [retryKey] choose between their results and the row's key.
func (f KeyFunctions) recomputedKey(d *delivery.Delivery, entry *delivery.Entry, msg *message.Message) inbox.Key {
	consumer := d.Stored.Key.Consumer

	// A key from inbox.WithKey applies only to a new message that a middleware has created.
	given, hasGivenKey := inbox.KeyFrom(msg.Context(), consumer, msg.UUID)
	isNewMessage := msg.UUID != entry.UUID && msg.UUID != d.Original.UUID
	if hasGivenKey && isNewMessage {
		return keyOfNewMessage(d.Stored, given)
	}

	current, keyFuncReturned := f.estimateKey(consumer, msg)
	isFirstPart := d.ClaimFirstPart(current.MessageID)
	rowKeyIsUsable := isFirstPart && !lacksIdempotencyKey(d.Stored)
	if !keyFuncReturned && !rowKeyIsUsable {
		// IdempotencyKey panicked inside estimateKey, and the message's row has no key to use
		// instead. Call it again without recovering, so that the panic fails this delivery.
		current.Tenant, current.IdempotencyKey = f.idempotencyKey(msg)
	}

	return retryKey(d.Stored, entry.Key, current, keyFuncReturned, isFirstPart)
}

// ChangedID reports whether the application's middlewares have changed the ID of a message from a broker, including its
// retries from the inbox. It calls [KeyFunctions.Key], and so records the key in the delivery.
func (f KeyFunctions) ChangedID(msg *message.Message) bool {
	d := delivery.OfMessage(msg)
	if d == nil || !d.Entry().IsRecorded {
		return false
	}
	if d.Stored != nil && HasFixedKey(d.Stored) {
		return false
	}

	// For a retry, Key can return the ID of the row, which would hide a change. The ID is then computed from msg.
	key := f.Key(msg)
	if d.Stored != nil {
		key, _ = f.estimateKey(key.Consumer, msg)
	}

	return key.MessageID != d.Entry().Key.MessageID
}

// computeKey applies the application's key functions to msg, unless its context has a key from
// inbox.WithKey.
func (f KeyFunctions) computeKey(msg *message.Message) inbox.Key {
	key := inbox.Key{Consumer: f.Consumer(msg)}
	if given, ok := inbox.KeyFrom(msg.Context(), key.Consumer, msg.UUID); ok {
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
	if s.FromAccepted { // the row holds the remaining parts of a message from Accept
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

// keyOfNewMessage returns the key for a new message that a middleware created from the message in row s. This is
// normally key. But if Accept stored s, s already has an inbox row, and a new message with the same ID or idempotency
// key would be skipped as its duplicate. keyOfNewMessage then returns s.Key, whose Claim is the lease that lets the
// inbox stage process that row.
func keyOfNewMessage(s *delivery.Stored, key inbox.Key) inbox.Key {
	if s.Key.Claim == nil {
		return key
	}

	sameID := key.MessageID == s.Key.MessageID
	sameTenantAndKey := key.IdempotencyKey != "" &&
		key.IdempotencyKey == s.Key.IdempotencyKey &&
		key.Tenant == s.Key.Tenant
	if sameID || sameTenantAndKey {
		return s.Key
	}

	return key
}

// ValidID reports whether the inbox can store a message ID.
func ValidID(id string) bool { return id != "" && inbox.TextFault(id, inbox.MaxID) == "" }
