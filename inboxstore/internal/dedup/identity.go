package dedup

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Identity is one of the two values by which a consumer recognizes a duplicate: a message ID or an idempotency key.
// Only an idempotency key is scoped to a tenant. An identity serves as a map key wherever messages are deduplicated in
// memory.
type Identity struct{ consumer, kind, tenant, value string }

// The kinds of identity.
const (
	byMessageID      = "id"
	byIdempotencyKey = "key"
)

func messageIdentity(consumer, id string) Identity {
	return Identity{consumer: consumer, kind: byMessageID, tenant: "", value: id}
}

// Identities returns the identity of the key's message ID, followed by that of its idempotency key if it has one.
func Identities(key inbox.Key) []Identity {
	ids := []Identity{messageIdentity(key.Consumer, key.MessageID)}
	if key.IdempotencyKey != "" {
		ids = append(ids, Identity{consumer: key.Consumer, kind: byIdempotencyKey, tenant: key.Tenant, value: key.IdempotencyKey})
	}
	return ids
}

// CompareInsertOrder defines the order in which rows are inserted. A consistent order prevents deadlocks between
// transactions that insert the same messages.
//
// It compares the last identity of each message, which is the idempotency key if there is one, and otherwise the
// message ID. The key takes precedence because duplicates share it, but often have different IDs.
func CompareInsertOrder(a, b []Identity) int {
	x := a[len(a)-1]
	y := b[len(b)-1]
	return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.value, y.value))
}
