package rewriting

import (
	"cmp"
	"net/url"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// A middleware can split a message into parts, each of which passes the inbox stage with its own ID. This file
// records those IDs in the message's [identity.Record], and derives keys from them.
//
// The delivered ID is the ID before the application's middlewares, and the inner ID is the ID after them. A key is
// confirmed if it is known to belong to the whole message. Only a confirmed key can prove that a message is a
// duplicate.

// partsOf returns the IDs of the parts that r records.
func partsOf(r identity.Record) []string { return identity.PartsOf(r.Details.Origin) }

// encodeParts returns ids in the format of a row's header. The result is empty if there are no IDs.
func encodeParts(ids ...string) string { return url.Values{"id": ids}.Encode() }

// withParts returns r with key and parts, the identity that the inbox stage has computed, and decides under which
// ID the message is stored. parts is nil if key belongs to the whole message.
//
// If r.DigestSource is set, [identity.Record.WithRowID] later adds a digest to the row's ID, which keeps the row apart
// from other messages with that ID.
func withParts(r identity.Record, key inbox.Key, parts []string) identity.Record {
	if r.Details.FromAccepted { // the row keeps the identity that Accept gave the message
		r.Details.Parts = cmp.Or(encodeParts(parts...), r.Details.Parts)
		return r
	}

	r = r.WithKey(key)
	id := key.MessageID
	details := &r.Details
	details.Parts = encodeParts(parts...)

	idUnchanged := id == r.Key.MessageID
	hasParts := parts != nil

	switch {
	case idUnchanged && hasParts: // different messages can have the same first part
		r.DigestSource = r.ContentDigest()
		details.KeyConfirmed = false
	case idUnchanged: // the middlewares have neither changed the ID nor split the message
	case hasParts || !identity.ValidID(id): // id cannot stand for the whole message
		details.KeyConfirmed = false
		r.DigestSource = id
	case r.Delivery.Stored == nil: // the new row gets the changed ID; a stored message keeps its row
		details.DeliveredID = r.Key.MessageID
		details.GeneratedID = true
		r.Key.MessageID = id
	}

	return r
}

// partKeys returns the keys of the message's known parts. r has only one tenant and idempotency key, which can be an
// estimate, so only the first part gets them.
//
// [Strategy.Bury] uses the keys to find out whether all known parts are processed.
func partKeys(r identity.Record) (keys []inbox.Key) {
	for _, id := range partsOf(r) {
		key := inbox.Key{Consumer: r.Key.Consumer, MessageID: id}

		// For a split message, MessageIDOfRow returns the ID of the first part.
		if id == identity.MessageIDOfRow(r.Key.MessageID, r.Details.Origin) {
			key.Tenant = r.Key.Tenant
			key.IdempotencyKey = r.Key.IdempotencyKey
		}

		// Claim is the inbox subscriber's lease on the row, so it belongs only to the part that has the row's ID.
		if id == r.Key.MessageID {
			key.Claim = r.Key.Claim
		}

		keys = append(keys, key)
	}

	return keys
}

// mayBeSplit reports whether r leaves open if its ID stands for the whole message, or only for a first part.
//
// A run ends at its first failure, so a single recorded part may be the whole message, or be followed by others. An
// unconfirmed inner ID leaves the same question open. With two or more parts, the message is known to be split, so the
// result is false.
func mayBeSplit(r identity.Record) bool {
	parts := len(partsOf(r))
	if parts > 0 {
		return parts == 1
	}
	return r.Details.InnerID != "" && !r.Details.KeyConfirmed
}

// CountedIDs returns the IDs under which earlier failures of a running message can be counted.
// queued is true if a failure moves the message to the retry queue.
func CountedIDs(r identity.Record, queued bool) []string {
	// The record's ID is the only candidate if the inbox stage has not computed a key, if the message already has a
	// row, or if the middlewares have not changed the ID.
	key, ok := r.Delivery.ConfirmedKey()
	if !ok || r.Delivery.Stored != nil || key.MessageID == r.Key.MessageID {
		return []string{r.Key.MessageID}
	}

	// A failed run does not show whether the changed ID belongs to a first part. Its row in the retry queue can
	// therefore have the delivered ID with a digest, which is computed here in the same way.
	if queued {
		r = withParts(r, key, []string{key.MessageID}).WithRowID()
	}
	return []string{key.MessageID, r.Key.MessageID}
}
