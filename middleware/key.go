package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// keyOf returns the key that deduplicates msg. It is called behind the application's middlewares,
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
			current.Tenant, current.IdempotencyKey = cfg.IdempotencyKey(msg) // panics, as on the first delivery
		}
		key = retryKey(d.Stored, entry.Key, current, complete, first)
	case msg.UUID != entry.UUID: // a middleware has derived another message from the delivered one
		key = derivedKey(d.Stored, computeKey(msg, cfg))
	default:
		key = d.Stored.Key
	}
	d.Confirm(key)
	return key
}

// computeKey applies the application's functions to msg, unless its context has a key from inbox.WithKey.
func computeKey(msg *message.Message, cfg InboxConfig) inbox.Key {
	key := inbox.Key{Consumer: cfg.Consumer(msg)}
	if given, ok := inbox.KeyFrom(msg.Context(), key.Consumer, msg.UUID); ok {
		return given
	}
	key.MessageID = cfg.MessageID(msg)
	key.Tenant, key.IdempotencyKey = cfg.IdempotencyKey(msg)
	return key
}

// estimateKey applies the application's functions to a message that can lack the context or the decoding they expect.
// The result of a function that panics stays empty. complete reports whether IdempotencyKey has returned.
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

// hasFixedKey reports whether a stored message has the key of its envelope, as accepted messages do.
func hasFixedKey(s *delivery.Stored) bool {
	return !s.GeneratedID && (!s.Broker || s.Key.Claim != nil)
}

// lacksKey reports whether no delivery of a stored message has produced a usable idempotency key yet.
func lacksKey(s *delivery.Stored) bool { return !s.KeyConfirmed && s.Key.IdempotencyKey == "" }

// derivedKey keeps a message that is derived from an accepted message from being skipped as a duplicate of that message.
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
