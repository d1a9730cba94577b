package facts

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// Keys returns the keys under which a redelivery of the message in row is deduplicated. They depend on row.origin,
// which the store loads only when it locks the row, so the caller must have locked it.
func (c *Message) Keys(row *Row) []inbox.Key { return append(c.OwnKeys(row), c.PartKeys(row)...) }

// OwnKeys returns the keys for the row's ID and, if the row has one, for the inner ID. The
// idempotency key was computed for the message with the inner ID, so it then belongs only to the key with that ID.
func (c *Message) OwnKeys(row *Row) []inbox.Key {
	key := inbox.Key{Consumer: c.Consumer, MessageID: c.Id, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey, Digest: row.Digest}
	inner := key
	inner.MessageID = cmp.Or(row.Origin.InnerID, c.Id)
	if inner.MessageID != c.Id {
		key.IdempotencyKey = ""
		return []inbox.Key{key, inner}
	}

	// The message was stored before the inbox stage had computed its idempotency key, so the stored key is an
	// estimate. Reserving a wrong key would make an unrelated message a duplicate.
	keyIsEstimate := row.Origin.Broker && !row.Origin.KeyConfirmed && !row.Origin.KeyFromMessage
	if keyIsEstimate {
		key.IdempotencyKey = ""
	}

	return []inbox.Key{key}
}

// PartKeys returns the keys of the other known parts of a message that an earlier release has stored as split.
func (c *Message) PartKeys(row *Row) (keys []inbox.Key) {
	for _, id := range ident.PartsOf(row.Origin) {
		// OwnKeys covers the row's ID and the inner ID. An invalid ID cannot have an inbox row.
		if id != c.Id && id != row.Origin.InnerID && ident.ValidID(id) {
			keys = append(keys, inbox.Key{Consumer: c.Consumer, MessageID: id, Tenant: row.Tenant})
		}
	}
	return keys
}
