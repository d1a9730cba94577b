package facts

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// This file lists the inbox rows that must exist so that the redeliveries of a stored message are skipped.
//
// A message can need several. It can be deduplicated under another ID than that of its row, the "inner ID". A row of an
// earlier release can also list the parts, with separate IDs, into which a middleware has split it.

// Keys returns the keys under which a redelivery of the message in row is deduplicated. They depend on row.Origin,
// which the store loads only when it locks the row, so the caller must have locked it.
func (c *Message) Keys(row *Row) []inbox.Key { return append(c.OwnKeys(row), c.PartKeys(row)...) }

// OwnKeys returns the keys for the row's ID and, if the row has one, for the inner ID. The
// idempotency key was computed for the message with the inner ID, so it then belongs only to the key with that ID.
func (c *Message) OwnKeys(row *Row) []inbox.Key {
	key := inbox.Key{Consumer: c.Consumer, MessageID: c.ID, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey, Digest: row.Digest}
	inner := key
	inner.MessageID = cmp.Or(row.Origin.InnerID, c.ID)
	if inner.MessageID != c.ID {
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
		if id != c.ID && id != row.Origin.InnerID && ident.ValidID(id) {
			keys = append(keys, inbox.Key{Consumer: c.Consumer, MessageID: id, Tenant: row.Tenant})
		}
	}
	return keys
}
