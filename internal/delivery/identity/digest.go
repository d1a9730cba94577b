package identity

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// This file computes [inbox.Key.Digest]. It covers a message as it was delivered, because the output of a middleware can
// change with each run or release, and a plain redelivery would then be a conflict.

// digestUnder returns the digest with which the message of d runs under id.
func digestUnder(d *delivery.Delivery, id string) int64 {
	s := d.Stored
	if s == nil {
		return deliveredDigest(d, id)
	}

	// Such a replay must skip the handler, even if only its idempotency key has made the message a duplicate.
	if _, isProcessed := IDOfFailureAfterCommit(s); isProcessed {
		return 0
	}

	// The original of an edited message can arrive again, and must be its duplicate.
	keepsEditedID := s.Edited && id == MessageIDOfRow(s.Key.MessageID, s.Origin)
	if keepsEditedID || HasFixedKey(s) {
		return s.Key.Digest
	}

	return deliveredDigest(d, id)
}

// deliveredDigest returns the digest of id and of the content with which d began. It hashes that content only if the
// entry of d has another ID.
func deliveredDigest(d *delivery.Delivery, id string) int64 {
	if entry := d.Entry().Key; entry.MessageID == id && entry.Digest != 0 {
		return entry.Digest
	}

	if d.Stored != nil && d.Stored.DecodedPayload != nil {
		return knownid.Digest(id, d.Stored.DecodedPayload, d.Stored.DecodedMetadata)
	}
	return knownid.Digest(id, d.Original.Payload, d.Original.Metadata)
}

// withCurrentDigest adds the digest of msg as it is now, unless key has one. It serves a consumer that has no
// middleware.Attempts, so that no earlier form of the message is known.
func withCurrentDigest(key inbox.Key, msg *message.Message) inbox.Key {
	if key.Digest == 0 {
		key.Digest = knownid.Digest(key.MessageID, msg.Payload, msg.Metadata)
	}
	return key
}
