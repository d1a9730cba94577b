package inboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// identity is one of the two values by which a consumer recognizes a duplicate: a message ID or an idempotency key.
// Only an idempotency key is scoped to a tenant. An identity serves as a map key wherever messages are deduplicated in
// memory.
type identity struct{ consumer, kind, tenant, value string }

// The kinds of identity.
const (
	byMessageID      = "id"
	byIdempotencyKey = "key"
)

func messageIdentity(consumer, id string) identity {
	return identity{consumer: consumer, kind: byMessageID, tenant: "", value: id}
}

// identities returns the identity of the key's message ID, followed by that of its idempotency key if it has one.
func identities(key inbox.Key) []identity {
	ids := []identity{messageIdentity(key.Consumer, key.MessageID)}
	if key.IdempotencyKey != "" {
		ids = append(ids, identity{consumer: key.Consumer, kind: byIdempotencyKey, tenant: key.Tenant, value: key.IdempotencyKey})
	}
	return ids
}
