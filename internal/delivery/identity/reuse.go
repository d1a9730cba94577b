package identity

import (
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// This file describes the dead letter of a message whose ID belongs to a different message; see reused_id.go.

// KeyToCompare returns the key with which to ask whether an earlier message with the ID of r is the same message.
// Unlike [Record.MessageKey], it includes a provisional tenant and idempotency key, unless a middleware is known to
// change them.
func (r Record) KeyToCompare() inbox.Key {
	key := r.MessageKey()
	if !r.Changes.KeyChanged.Load() {
		key.Tenant = r.Key.Tenant
		key.IdempotencyKey = r.Key.IdempotencyKey
	}
	return key
}

// MayLackKey reports whether a middleware may still provide the idempotency key that makes an apparent conflict a
// duplicate, for example by decrypting the payload. ctx is the delivery's context before the application's middlewares.
func (r Record) MayLackKey(ctx context.Context) bool {
	if !r.mayAwaitKey() {
		return false
	}

	// A process that has handled no message yet cannot know whether a middleware rewrites the key.
	isKeyProven := r.Key.IdempotencyKey != "" && r.Changes.KeyUnchanged.Load()
	return !isKeyProven || r.KeyNeedsMiddlewares(ctx)
}

// ForConflict returns the record of the message of key, whose ID belongs to a different message. The ID of its row
// depends on the message, so a replay runs the handler, and a redelivery adds no second row.
func (r Record) ForConflict(key inbox.Key) Record {
	key.Tenant = cmp.Or(key.Tenant, r.Key.Tenant) // an erasure needs even a provisional tenant

	r = r.asReusedRowOf(key)
	r.Details.ConflictsWith = key.MessageID
	return r.ForDeadHook(r.Key.MessageID)
}

// asReusedRowOf returns r with the [ReusedID] of key. It clears the details except the UUID. Without Origin.Broker and
// GeneratedID, the row has a fixed key (see [HasFixedKey]), so a replay is deduplicated under the new ID instead of the
// ID that another message has taken.
func (r Record) asReusedRowOf(key inbox.Key) Record {
	d := r.Delivery
	if key.Digest == 0 { // different messages would share the row
		key.Digest = deliveredDigest(d, key.MessageID)
	}

	r.Key = inbox.Key{
		Consumer:       key.Consumer,
		MessageID:      ReusedID(key),
		Tenant:         key.Tenant,
		IdempotencyKey: key.IdempotencyKey,
		Digest:         key.Digest,
	}
	r.Details = delivery.Details{UUID: d.Original.UUID}

	return r.withoutInvalidKey()
}

// sameMessage reports whether a failed message with the ID of d is a duplicate of d.
func sameMessage(d *delivery.Delivery, failed Copy) bool {
	earlier := knownid.Earlier{Key: failed.KeyWithDigest()}

	// An edit has replaced the payload of a row without a digest, so only the header of d still shows a difference.
	if earlier.Key.Digest == 0 && d.Stored.SecondPayload {
		return false
	}

	key, _ := d.ConfirmedKey()
	return knownid.Judge(earlier, key) == knownid.Duplicate
}
