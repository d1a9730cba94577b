package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// keyOf returns the key that deduplicates msg. It is called after the application's middlewares,
// and records the key for [Attempts], which stores it after a failure.
func keyOf(msg *message.Message, cfg InboxConfig) (key inbox.Key) {
	d := delivery.Of(msg)
	if d == nil || d.Stored != nil && d.Stored.Key.Consumer != cfg.Consumer(msg) {
		return computeKey(msg, cfg)
	}
	entry := d.Entry()
	if !entry.Set {
		entry.UUID = d.Original.UUID
	}
	switch {
	case d.Stored == nil:
		key = computeKey(msg, cfg)
	case entry.Set && !hasFixedKey(d.Stored):
		if given, ok := inbox.KeyFrom(msg.Context(), d.Stored.Key.Consumer, msg.UUID); ok && msg.UUID != entry.UUID && msg.UUID != d.Original.UUID {
			key = derivedKey(d.Stored, given)
			break
		}
		current, complete := estimateKey(d.Stored.Key.Consumer, msg, cfg)
		first := d.IsFirst(current.MessageID)
		if !complete && (lacksKey(d.Stored) || !first) {
			// estimateKey recovered a panic in IdempotencyKey, and no stored key applies. Call the
			// function again, so that the panic fails this delivery as it would a first delivery.
			current.Tenant, current.IdempotencyKey = cfg.IdempotencyKey(msg)
		}
		key = retryKey(d.Stored, entry.Key, current, complete, first)
	case msg.UUID != entry.UUID: // a middleware derived a new message from the delivered message
		key = derivedKey(d.Stored, computeKey(msg, cfg))
	default:
		key = d.Stored.Key
	}
	d.Confirm(key)
	return key
}

// computeKey applies the application's key functions to msg, unless its context has a key from
// inbox.WithKey.
func computeKey(msg *message.Message, cfg InboxConfig) inbox.Key {
	key := inbox.Key{Consumer: cfg.Consumer(msg)}
	if given, ok := inbox.KeyFrom(msg.Context(), key.Consumer, msg.UUID); ok {
		return given
	}
	key.MessageID = cfg.MessageID(msg)
	key.Tenant, key.IdempotencyKey = cfg.IdempotencyKey(msg)
	return key
}

// estimateKey applies the application's key functions to a message that may lack the context values
// or the decoding that they expect. If a function panics, its part of the key stays empty. complete
// reports whether IdempotencyKey returned without a panic.
func estimateKey(consumer string, msg *message.Message, cfg InboxConfig) (key inbox.Key, complete bool) {
	key.Consumer = consumer
	func() {
		defer func() { _ = recover() }()
		key.MessageID = cfg.MessageID(msg)
	}()
	defer func() { _ = recover() }()
	key.Tenant, key.IdempotencyKey = cfg.IdempotencyKey(msg)
	return key, true
}

// hasFixedKey reports whether a message that the inbox delivers is always deduplicated under the
// key in its row, which is never recomputed. This is true of messages stored by Accept.
func hasFixedKey(s *delivery.Stored) bool {
	return !s.GeneratedID && (!s.Broker || s.Key.Claim != nil)
}

// lacksKey reports whether no delivery of a stored message has produced a usable idempotency key yet.
func lacksKey(s *delivery.Stored) bool { return !s.KeyConfirmed && s.Key.IdempotencyKey == "" }

// derivedKey returns the key for a new message that a middleware created from the stored message s.
// If s was stored by Accept and the new message has the same ID or idempotency key, the result is
// the key of s, including its lease. Without that lease, the new message would be skipped as a
// duplicate of s. In all other cases, derivedKey returns key unchanged.
func derivedKey(s *delivery.Stored, key inbox.Key) inbox.Key {
	if s.Key.Claim == nil {
		return key
	}
	if key.MessageID == s.Key.MessageID || key.IdempotencyKey != "" && key.IdempotencyKey == s.Key.IdempotencyKey && key.Tenant == s.Key.Tenant {
		return s.Key
	}
	return key
}

func validID(id string) bool { return id != "" && inbox.TextFault(id, inbox.MaxID) == "" }
